-- Version 2 of the schema. It rewrites no journal, and every statement that works on version 1 still works, so workers may
-- keep running. The views and the function are replaced in place, which keeps their grants.

-- PostgreSQL refuses every JSON operator on a value that holds a NUL, so the views show U+FFFD instead. Escaped backslashes are
-- respelled first, so that the letters u0000 after one are left alone.
create or replace view durable.workflows as
select e.workflow_id, e.workflow, e.status,
       case when strpos(j.value::text, E'\\u0000') = 0 then j.value
            else replace(replace(j.value::text, E'\\\\', E'\\u005c'), E'\\u0000', E'\\ufffd')::json end as input,
       case when strpos(e.output::text, E'\\u0000') = 0 then e.output
            else replace(replace(e.output::text, E'\\\\', E'\\u005c'), E'\\u0000', E'\\ufffd')::json end as output,
       e.error, to_timestamp(e.created_at / 1000.0) as created_at, to_timestamp(e.updated_at / 1000.0) as updated_at, e.run
from durable.executions e
left join durable.journal j on (j.workflow_id, j.incarnation, j.run, j.n) = (e.workflow_id, e.incarnation, e.run, 0);

create or replace view durable.steps as
select c.workflow_id, c.run, c.step, c.operation, c.name,
       case when strpos(c.value::text, E'\\u0000') = 0 then c.value
            else replace(replace(c.value::text, E'\\\\', E'\\u005c'), E'\\u0000', E'\\ufffd')::json end as input,
       case when strpos(d.value::text, E'\\u0000') = 0 then d.value
            else replace(replace(d.value::text, E'\\\\', E'\\u005c'), E'\\u0000', E'\\ufffd')::json end as output,
       d.error, to_timestamp(c.at / 1000.0) as started_at,
       to_timestamp(case when c.operation in ('STATE', 'FIRST', 'PATCH', 'CHECKPOINT', 'REPLY') then c.at else d.at end / 1000.0)
           as completed_at,
       c.place
from (select *, row_number() over (partition by workflow_id, incarnation, run order by n) - 1 as step
      from durable.journal where kind = 'c') c
left join durable.journal d on (d.workflow_id, d.incarnation, d.run, d.sequence) = (c.workflow_id, c.incarnation, c.run, c.step);

-- A table without a key cannot be updated while it is published for logical replication.
alter table durable.durable_version add primary key (version);

-- The names of a worker's workflows, or null if it has not told them.
alter table durable.workers add column workflows text[];

-- With the counter in the key, a commit finds the row's current version at once, however many old ones an open snapshot keeps.
alter table durable.logs drop constraint logs_pkey, add primary key (session, appended);

-- Counts group g of session s, which writes to the partitions p.
-- Returns false if that group has committed before.
create or replace function durable.fence(s bigint, g bigint, p smallint[])
returns boolean language plpgsql as $$
begin
    update durable.logs set appended = g where session = s and appended = g - 1;
    if not found then
        -- Only a transaction that writes waits for synchronous replicas.
        update durable.logs set appended = appended where session = s and appended >= g;
        if found then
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
