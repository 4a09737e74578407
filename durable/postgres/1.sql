-- Version 1 of the schema. The tables and functions are durable's own. The views are for users, and stay when the tables change.

create table durable.durable_version (version int not null);
insert into durable.durable_version values (0);

-- A row for each live worker. Deleting it is the fence: it waits for a group under way, and frees the worker's partitions.
create table durable.workers (
    session bigint primary key,
    name text not null,
    started_at timestamptz not null default clock_timestamp(),
    renewed_at timestamptz not null default clock_timestamp(),
    lease interval not null
) with (fillfactor = 50);

-- How many groups each session has committed. It is a table of its own so that renewing a lease never waits for a group.
create table durable.logs (
    session bigint primary key references durable.workers on delete cascade,
    appended bigint not null default 0
) with (fillfactor = 50);

create table durable.partitions (
    partition smallint primary key,
    epoch bigint not null default 0,
    session bigint references durable.workers on delete set null
);
create index on durable.partitions (session);
insert into durable.partitions select generate_series(0, 255);

-- Values are json, because jsonb changes their bytes and replay compares bytes. Times are milliseconds since 1970.
-- The column rest holds, in the engine's own encoding, what the other columns cannot give back.
create table durable.executions (
    workflow_id text collate "C" primary key,
    partition smallint not null,
    workflow text, status text, created_at bigint, updated_at bigint, owner text, output json, error text,
    incarnation bytea, run bigint, paused boolean, rest bytea
);
create index on durable.executions (created_at, workflow_id);
create index on durable.executions (updated_at, workflow_id) where status in ('FAILED', 'DIVERGED');
create index on durable.executions (created_at, workflow_id) where status in ('PENDING', 'RUNNING', 'WAITING', 'PAUSED');
create index on durable.executions (partition, workflow_id);

-- kind: s for the start of a run, c for a command, d for a completion, ? for a row that is damaged.
create table durable.journal (
    workflow_id text collate "C", incarnation bytea, run bigint, n bigint,
    kind "char" not null,
    sequence bigint, operation text, name text, value json, error text, at bigint, place text, rest bytea,
    primary key (workflow_id, incarnation, run, n)
);

-- The engine's other tables, as keys and values. A key may hold a user's text, and so be too long for an index.
create table durable.rows (
    workflow_id text collate "C",
    digest bytea,
    key bytea not null,
    value bytea not null,
    primary key (workflow_id, digest)
);
create index on durable.rows (substr(key, 1, 11)) where substr(key, 3, 1) in ('a', 'o', 't', 'c', 'p', 'x');

-- workflow is set for a submit. asker is the session that waits for the answer: 0 for a client, null if nobody waits.
create table durable.requests (
    id bigint generated always as identity primary key,
    token bytea not null unique,
    partition smallint not null,
    workflow_id text collate "C" not null,
    workflow text,
    body bytea not null,
    asker bigint,
    answer bytea,
    at timestamptz not null default clock_timestamp()
);
create index on durable.requests (id) where answer is null;
create index on durable.requests (workflow_id);

-- The results of transactions that the journal does not have yet. workflow_id is null if the journal is in another store.
create table durable.outputs (
    key text collate "C" primary key,
    workflow_id text collate "C",
    output json,
    at timestamptz not null default clock_timestamp()
);

create view durable.workflows as
select e.workflow_id, e.workflow, e.status, j.value as input, e.output, e.error,
       to_timestamp(e.created_at / 1000.0) as created_at, to_timestamp(e.updated_at / 1000.0) as updated_at, e.run
from durable.executions e
left join durable.journal j on (j.workflow_id, j.incarnation, j.run, j.n) = (e.workflow_id, e.incarnation, e.run, 0);

create view durable.steps as
select c.workflow_id, c.run, c.step, c.operation, c.name, c.value as input, d.value as output, d.error,
       to_timestamp(c.at / 1000.0) as started_at,
       to_timestamp(case when c.operation in ('STATE', 'FIRST', 'PATCH', 'CHECKPOINT', 'REPLY') then c.at else d.at end / 1000.0)
           as completed_at,
       c.place
from (select *, row_number() over (partition by workflow_id, incarnation, run order by n) - 1 as step
      from durable.journal where kind = 'c') c
left join durable.journal d on (d.workflow_id, d.incarnation, d.run, d.sequence) = (c.workflow_id, c.incarnation, c.run, c.step);

-- Counts group g of session s, which writes to the partitions p.
-- Returns false if that group has committed before.
create function durable.fence(s bigint, g bigint, p smallint[])
returns boolean language plpgsql as $$
begin
    update durable.logs set appended = g where session = s and appended = g - 1;
    if not found then
        if exists (select from durable.logs where session = s and appended >= g) then
            return false;
        end if;
        raise exception 'session % is over', s using errcode = 'DU001';
    end if;
    if exists (select from durable.partitions
               where partition = any(p) and session is distinct from s) then
        raise exception 'session % has lost a partition', s using errcode = 'DU001';
    end if;
    return true;
end $$;

-- Deletes a worker unless it has renewed its lease since, and returns its name. It gives up quickly if that worker still holds a
-- lock, because the caller has a lease of its own to renew.
create function durable.dismiss(s bigint, seen timestamptz, out dismissed text) language plpgsql set lock_timeout = 100 as $$
begin
    delete from durable.workers where session = s and renewed_at = seen returning name into dismissed;
exception when lock_not_available then
    dismissed = null;
end $$;

create function durable.base64(bytea) returns text language sql immutable as $$ select replace(encode($1, 'base64'), E'\n', '') $$;

-- A function keeps its plans while the tables grow from nothing, so the next four are told always to use their indexes.

create function durable.append(
    s bigint, g bigint, p smallint[],
    new_executions json, new_journal json, new_rows json, old_executions json, old_journal json, old_rows json
) returns void language plpgsql
set enable_seqscan = off set enable_hashjoin = off set enable_mergejoin = off set jit = off set plan_cache_mode = force_generic_plan
as $$
declare
    gone record;
begin
    if not durable.fence(s, g, p) then
        return;
    end if;
    -- These go first, because a retry replaces rows.
    for gone in select * from json_to_recordset(old_journal) as (workflow_id text, incarnation text, run bigint, n bigint) loop
        delete from durable.journal
        where (workflow_id, incarnation, run, n) = (gone.workflow_id, decode(gone.incarnation, 'base64'), gone.run, gone.n);
    end loop;
    if new_journal is not null then
        with added as (
            insert into durable.journal
            select workflow_id, decode(incarnation, 'base64'), run, n, kind, sequence, operation, name, value::json, error, at,
                   place, decode(rest, 'base64')
            from json_to_recordset(new_journal) as (
                workflow_id text, incarnation text, run bigint, n bigint, kind "char", sequence bigint, operation text, name text,
                value text, error text, at bigint, place text, rest text)
            returning workflow_id, incarnation, run, sequence)
        delete from durable.outputs where key = any(array(
            select concat_ws(':', workflow_id, encode(incarnation, 'hex'), run, sequence) from added where sequence is not null));
    end if;
    if new_executions is not null then
        insert into durable.executions
        select workflow_id, partition, workflow, status, created_at, updated_at, owner, output::json, error,
               decode(incarnation, 'base64'), run, paused, decode(rest, 'base64')
        from json_to_recordset(new_executions) as (
            workflow_id text, partition smallint, workflow text, status text, created_at bigint, updated_at bigint, owner text,
            output text, error text, incarnation text, run bigint, paused boolean, rest text)
        on conflict (workflow_id) do update
        set (workflow, status, created_at, updated_at, owner, output, error, incarnation, run, paused, rest) = (
            excluded.workflow, excluded.status, excluded.created_at, excluded.updated_at, excluded.owner, excluded.output,
            excluded.error, excluded.incarnation, excluded.run, excluded.paused, excluded.rest);
    end if;
    if new_rows is not null then
        insert into durable.rows
        select workflow_id, sha256(decode(key, 'base64')), decode(key, 'base64'), decode(value, 'base64')
        from json_to_recordset(new_rows) as (workflow_id text, key text, value text)
        on conflict (workflow_id, digest) do update set value = excluded.value;
    end if;
    for gone in select * from json_to_recordset(old_executions) as (workflow_id text) loop
        delete from durable.executions where workflow_id = gone.workflow_id;
    end loop;
    for gone in select * from json_to_recordset(old_rows) as (workflow_id text, key text) loop
        delete from durable.rows where workflow_id = gone.workflow_id and digest = sha256(decode(gone.key, 'base64'));
    end loop;
end $$;

-- The rows of some ids at one instant, with their queued submits. If whole is false, only the status, start and tombstone.
create function durable.load(ids text[], whole boolean) returns table (source text, columns text) language sql stable
set enable_seqscan = off set jit = off
as $$
    select 'executions', to_json(e)::text from (
        select workflow_id, partition, workflow, status, created_at, updated_at, owner, output::text,
               durable.base64(incarnation) as incarnation, run, paused, durable.base64(rest) as rest
        from durable.executions where workflow_id = any(ids)) e
    union all
    select 'journal', to_json(j)::text from (
        select workflow_id, durable.base64(incarnation) as incarnation, run, n, kind, sequence, operation, name, value::text, at,
               place, durable.base64(rest) as rest
        from durable.journal where workflow_id = any(ids) and n <= case when whole then 4294967295 else 0 end) j
    union all
    select 'rows', to_json(r)::text from (
        select workflow_id, durable.base64(key) as key, durable.base64(value) as value
        from durable.rows where workflow_id = any(ids) and (whole or get_byte(key, 2) = ascii('x'))) r
    union all
    select 'requests', to_json(q)::text from (
        select id, workflow_id, durable.base64(body) as body, durable.base64(answer) as answer,
               (extract(epoch from at) * 1000)::bigint as at
        from durable.requests where workflow_id = any(ids) and workflow is not null) q
$$;

-- Like load with whole false, plus heartbeats and a limited number of the current run's rows: from row first, or else the last.
create function durable.excerpt(ids text[], first bigint, most int) returns table (source text, columns text) language sql stable
set enable_seqscan = off set jit = off
as $$
    select * from durable.load(ids, false)
    union all
    select 'journal', to_json(j)::text from durable.executions e, lateral (
        select workflow_id, durable.base64(incarnation) as incarnation, run, n, kind, sequence, operation, name, value::text, at,
               place, durable.base64(rest) as rest
        from durable.journal where (workflow_id, incarnation, run) = (e.workflow_id, e.incarnation, e.run) and n >= coalesce(first, (
            select max(n) + 1 - most from durable.journal
            where (workflow_id, incarnation, run) = (e.workflow_id, e.incarnation, e.run)))
        order by n limit most) j
    where e.workflow_id = any(ids)
    union all
    select 'rows', to_json(r)::text from (
        select workflow_id, durable.base64(key) as key, durable.base64(value) as value
        from durable.rows where workflow_id = any(ids) and get_byte(key, 2) = ascii('h')) r
$$;

-- The rows in some ranges of keys, of the tables that the engine reads by partition.
create function durable.ranges(lows bytea[], highs bytea[]) returns table (workflow_id text, key bytea, value bytea)
language sql stable
set enable_seqscan = off set jit = off
as $$
    select r.* from unnest(lows, highs) as bounds (low, high), lateral (
        select workflow_id, key, value from durable.rows
        where substr(key, 3, 1) in ('a', 'o', 't', 'c', 'p', 'x') and substr(key, 1, 11) >= low and substr(key, 1, 11) < high
        offset 0  -- keeps the planner from merging this into the join: one index scan for each range
    ) r
$$;
