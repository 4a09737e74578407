-- Version 4 of the schema adds the column retrying. It rewrites no table, and release 0.13 takes it for version 3, so processes of
-- that release may keep running, and may start. The view and the function are replaced in place, which keeps their grants.

-- Appends begin at logs, and queries at the view. Taking these first lets those under way finish, instead of meeting a deadlock.
lock table durable.workers, durable.logs, durable.workflows in access exclusive mode;

-- The last file whose upgrade has finished, if that is ahead of version. schema.py explains why there are two.
alter table durable.durable_version add column completed int not null default 0, alter column applied set default 4;
update durable.durable_version set applied = 4;

-- The error of the call that the execution is retrying.
alter table durable.executions add column retrying text;

-- With "+ 0", no other index has the order that a search asks for.
create index concurrently retrying_by_time on durable.executions ((created_at + 0), workflow_id) where retrying is not null;

create or replace view durable.workflows as
select e.workflow_id, e.workflow, e.status,
       case when strpos(j.value::text, E'\\u0000') = 0 then j.value
            else replace(replace(j.value::text, E'\\\\', E'\\u005c'), E'\\u0000', E'\\ufffd')::json end as input,
       case when strpos(e.output::text, E'\\u0000') = 0 then e.output
            else replace(replace(e.output::text, E'\\\\', E'\\u005c'), E'\\u0000', E'\\ufffd')::json end as output,
       e.error, to_timestamp(e.created_at / 1000.0) as created_at, to_timestamp(e.updated_at / 1000.0) as updated_at, e.run,
       e.retrying
from durable.executions e
left join durable.journal j on (j.workflow_id, j.incarnation, j.run, j.n) = (e.workflow_id, e.incarnation, e.run, 0);

-- As in version 1, plus retrying. Release 0.13 does not send that field, so each status that it writes clears the column.
create or replace function durable.append(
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
               decode(incarnation, 'base64'), run, paused, decode(rest, 'base64'), retrying
        from json_to_recordset(new_executions) as (
            workflow_id text, partition smallint, workflow text, status text, created_at bigint, updated_at bigint, owner text,
            output text, error text, incarnation text, run bigint, paused boolean, rest text, retrying text)
        on conflict (workflow_id) do update
        set (workflow, status, created_at, updated_at, owner, output, error, incarnation, run, paused, rest, retrying) = (
            excluded.workflow, excluded.status, excluded.created_at, excluded.updated_at, excluded.owner, excluded.output,
            excluded.error, excluded.incarnation, excluded.run, excluded.paused, excluded.rest, excluded.retrying);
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
