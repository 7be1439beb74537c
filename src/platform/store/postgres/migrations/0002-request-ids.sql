-- The request that created a task, with its trace context, as JSON.
alter table muster.tasks add column origin text;

alter table muster.audit add column request_id text;

-- As in the baseline, with the two new columns. They are the last cells of their rows, so the shorter rows
-- of the previous release leave them null.
create or replace function muster.apply_batch(batch jsonb, attempts_max bigint) returns void language plpgsql
set jit = off set enable_seqscan = off set enable_hashjoin = off set enable_mergejoin = off as $$
declare
  writes jsonb;
  ids text[];
  written bigint;
begin
  writes := batch->'task.insert';
  if writes is not null then
    with inserted as (
      insert into muster.tasks (id, owner, name, priority, created_at, group_id, generation, element, state,
        reason, cancel_reason, attempt, node_id, retries, losses, not_before, assigned_at, started_at,
        ended_at, outcome, finished_at, rank, spec, origin)
      select r->>1, r->>2, r->>3, (r->>4)::bigint, (r->>5)::bigint, r->>6, (r->>7)::bigint, (r->>8)::bigint,
        r->>9, r->>10, r->>11, (r->>12)::bigint, r->>13, (r->>14)::bigint, (r->>15)::bigint,
        (r->>16)::bigint, (r->>17)::bigint, (r->>18)::bigint, (r->>19)::bigint, r->>20, (r->>21)::bigint,
        (r->>22)::bigint, r->>23, r->>24
      from jsonb_array_elements(writes) with ordinality as input(r, n) order by n
      on conflict (id) do nothing returning id
    ) select coalesce(array_agg(id), '{}') into ids from inserted;
    if cardinality(ids) < jsonb_array_length(writes) then
      raise sqlstate 'MU001' using message = muster.first_id_except(writes, ids);
    end if;
  end if;

  writes := batch->'task.update';
  if writes is not null then
    update muster.tasks set state = r->>2, reason = r->>3, cancel_reason = r->>4, attempt = (r->>5)::bigint,
      node_id = r->>6, retries = (r->>7)::bigint, losses = (r->>8)::bigint, not_before = (r->>9)::bigint,
      assigned_at = (r->>10)::bigint, started_at = (r->>11)::bigint, ended_at = (r->>12)::bigint,
      outcome = r->>13, finished_at = (r->>14)::bigint, rank = (r->>15)::bigint
    from jsonb_array_elements(writes) r where id = r->>1;
    get diagnostics written = row_count;
    if written < jsonb_array_length(writes) then perform muster.raise_missing(writes); end if;
  end if;

  writes := batch->'attempt.put';
  if writes is not null then
    insert into muster.attempts
    select seq, (r->>2)::bigint, r->>3, r->>4, r->>5, (r->>6)::bigint, (r->>7)::bigint, (r->>8)::bigint, r->>9
    from jsonb_array_elements(writes) r join muster.tasks on id = r->>1
    on conflict (task_seq, attempt) do update set node_id = excluded.node_id, state = excluded.state,
      reason = excluded.reason, assigned_at = excluded.assigned_at, started_at = excluded.started_at,
      ended_at = excluded.ended_at, outcome = excluded.outcome;
    get diagnostics written = row_count;
    if written < jsonb_array_length(writes) then perform muster.raise_missing(writes); end if;
    delete from muster.attempts using jsonb_array_elements(writes) r, muster.tasks
    where (r->>2)::bigint > attempts_max and id = r->>1 and task_seq = seq
      and attempts.attempt <= (r->>2)::bigint - attempts_max;
  end if;

  writes := batch->'task.delete';
  if writes is not null then
    with deleted as (
      delete from muster.tasks using jsonb_array_elements(writes) r
      where id = r->>1 and finished_at is not null returning seq, id
    ), deleted_attempts as (
      delete from muster.attempts using deleted where task_seq = seq
    ) select coalesce(array_agg(id), '{}') into ids from deleted;
    if cardinality(ids) < jsonb_array_length(writes) then
      raise sqlstate 'MU002' using message = muster.first_id_except(writes, ids);
    end if;
  end if;

  writes := batch->'document.put';
  if writes is not null then
    insert into muster.documents (collection, id, body)
    select r->>1, r->>2, r->>3 from jsonb_array_elements(writes) r
    on conflict (collection_digest, id_digest) do update set body = excluded.body;
  end if;

  writes := batch->'document.delete';
  if writes is not null then
    delete from muster.documents using jsonb_array_elements(writes) r
    where collection_digest = muster.digest(r->>1) and id_digest = muster.digest(r->>2);
  end if;

  writes := batch->'audit.append';
  if writes is not null then
    insert into muster.audit (at, actor, action, subject, source, result, details, request_id)
    select (r->>1)::bigint, r->>2, r->>3, r->>4, r->>5, r->>6, r->>7, r->>8
    from jsonb_array_elements(writes) with ordinality as input(r, n) order by n;
  end if;
end $$;
