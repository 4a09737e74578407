-- Version 3 of the schema. It rewrites no table, and every statement that this release sends to version 2 still works, so its
-- workers may keep running. The file runs as one short transaction, except that each `create index concurrently` runs after it.
-- New tables, views and functions get the grants of executions, workflows and load. schema.py explains the whole upgrade.

-- Appends begin at logs, so taking these two first lets those under way finish, instead of meeting them in a deadlock.
lock table durable.workers, durable.logs in access exclusive mode;

-- The last file that has run. It is ahead of version while an upgrade builds its indexes.
alter table durable.durable_version add column applied int not null default 3;

-- Earlier releases are locked out. Their workers draw sessions of 63 bits, and later ones of 40. Any that are left here are dead.
-- Without a log they can write nothing, and the constraint refuses a renewal too. The next worker dismisses them as usual.
delete from durable.logs where abs(session) >> 40 > 0;
alter table durable.workers add constraint this_schema_needs_a_later_durable check (abs(session) >> 40 = 0) not valid;

-- A client or a server of functions that was connected before the upgrade has no row in workers. It is refused when it next asks.
create function durable.refuse_earlier_release() returns trigger language plpgsql as $$
begin
    raise exception 'the schema has version 3, which this durable does not know. Nothing was changed; upgrade durable';
end $$;
create trigger refuse_earlier_release before insert on durable.requests for each row
when (new.asker = 0 and coalesce(current_setting('durable_library.schema', true), '') = '')
execute function durable.refuse_earlier_release();

-- How many executions each partition has. Only its owner writes to a row, so workers never wait for each other here.
create table durable.totals (
    partition smallint primary key,
    executions bigint not null default 0, open bigint not null default 0, failed bigint not null default 0
) with (fillfactor = 20);
insert into durable.totals select generate_series(0, 255);

create function durable.is_open(status text) returns int language sql immutable
as $$ select case when status in ('PENDING', 'RUNNING', 'WAITING', 'PAUSED') then 1 else 0 end $$;
create function durable.is_failed(status text) returns int language sql immutable
as $$ select case when status in ('FAILED', 'DIVERGED') then 1 else 0 end $$;

create function durable.count_rows() returns trigger language plpgsql set enable_seqscan = off set jit = off as $$
declare
    sign int = case tg_op when 'INSERT' then 1 else -1 end;
    one record;
begin
    if tg_op = 'TRUNCATE' then
        update durable.totals set (executions, open, failed) = (0, 0, 0);
        return null;
    end if;
    for one in select partition, count(status) as executions, sum(durable.is_open(status)) as open,
                      sum(durable.is_failed(status)) as failed
               from changed group by 1 loop
        update durable.totals
        set (executions, open, failed) = (executions + sign * one.executions, open + sign * one.open, failed + sign * one.failed)
        where partition = one.partition;
    end loop;
    return null;
end $$;
create trigger count_inserted after insert on durable.executions referencing new table as changed
execute function durable.count_rows();
create trigger count_deleted after delete on durable.executions referencing old table as changed
execute function durable.count_rows();
create trigger count_truncated after truncate on durable.executions execute function durable.count_rows();

create function durable.count_status() returns trigger language plpgsql set enable_seqscan = off as $$
begin
    update durable.totals
    set executions = executions + num_nonnulls(new.status) - num_nonnulls(old.status),
        open = open + durable.is_open(new.status) - durable.is_open(old.status),
        failed = failed + durable.is_failed(new.status) - durable.is_failed(old.status)
    where partition = new.partition;
    return null;
end $$;
create trigger count_status after update on durable.executions for each row when (old.status is distinct from new.status)
execute function durable.count_status();

-- Corrects the totals while workers write: it adds what they lacked at one instant, and so keeps what was counted since.
create function durable.recount() returns void language sql as $$
    with lacking as materialized (
        select partition, coalesce(e.executions, 0) - t.executions as executions, coalesce(e.open, 0) - t.open as open,
               coalesce(e.failed, 0) - t.failed as failed
        from durable.totals t left join (
            select partition, count(status) as executions, sum(durable.is_open(status)) as open,
                   sum(durable.is_failed(status)) as failed
            from durable.executions group by 1) e using (partition))
    update durable.totals t set (executions, open, failed) = (t.executions + l.executions, t.open + l.open, t.failed + l.failed)
    from lacking l where l.partition = t.partition and (l.executions, l.open, l.failed) <> (0, 0, 0)
$$;

-- Searches, listings and purges read the first rows of each group of one workflow and one status. With "+ 0", no other index has
-- the order that they ask for. The planner would walk such an index to its end, looking for a workflow that its statistics miss.
create index concurrently executions_by_group_and_time on durable.executions (workflow, status, (created_at + 0), workflow_id);
create index concurrently executions_by_group_and_id on durable.executions (workflow, status, (partition + 0), workflow_id);
create index concurrently failures_by_group on durable.executions (workflow, status, (updated_at + 0), workflow_id)
where status in ('FAILED', 'DIVERGED');
create index concurrently finished_by_group on durable.executions (workflow, status, partition, updated_at)
where status in ('COMPLETED', 'FAILED', 'CANCELLED');

-- The rows of labels. A key is a partition, "l", a zero byte, a digest of ten bytes, the time of creation and the id.
create index concurrently labels_by_time on durable.rows (substr(key, 5)) where substr(key, 3, 1) = 'l';
create index concurrently labels_by_id on durable.rows (substr(key, 5, 10), get_byte(key, 1), workflow_id)
where substr(key, 3, 1) = 'l';

-- These serve the view workflows.
create index concurrently workflows_by_created_at on durable.executions (to_timestamp(created_at / 1000.0));
create index concurrently workflows_by_updated_at on durable.executions (to_timestamp(updated_at / 1000.0));
create index concurrently workflows_cancelled on durable.executions (created_at) where status = 'CANCELLED';

-- Each execution's journal is read on its own, so a join reads only the journals that it needs. A command and its completion get
-- the same step, and are paired by sorting: the plan for a join would be quadratic in a journal that is longer than the average.
create or replace view durable.steps as
select e.workflow_id, s.run, s.step, s.operation, s.name,
       case when strpos(s.input::text, E'\\u0000') = 0 then s.input
            else replace(replace(s.input::text, E'\\\\', E'\\u005c'), E'\\u0000', E'\\ufffd')::json end as input,
       case when strpos(s.output::text, E'\\u0000') = 0 then s.output
            else replace(replace(s.output::text, E'\\\\', E'\\u005c'), E'\\u0000', E'\\ufffd')::json end as output,
       s.error, to_timestamp(s.at / 1000.0) as started_at,
       to_timestamp(case when s.operation in ('STATE', 'FIRST', 'PATCH', 'CHECKPOINT', 'REPLY') then s.at else s.done_at end / 1000.0)
           as completed_at,
       s.place
from durable.executions e, lateral (
    select kind, run, step, operation, name, value as input, at, place,
           lead(value) over pair as output, lead(error) over pair as error, lead(at) over pair as done_at
    from (select *, case kind when 'd' then sequence else row_number() over (partition by incarnation, run, kind order by n) - 1 end
                        as step
          from durable.journal where workflow_id = e.workflow_id and kind in ('c', 'd')) numbered
    window pair as (partition by incarnation, run, step order by kind)) s
where s.kind = 'c';
