-- The baseline schema. Times in records are milliseconds since the Unix epoch. JSON is stored as text,
-- because jsonb reorders keys and rejects NUL. Every name is qualified, because a connection pooler does
-- not preserve search_path.

-- `seq` is the creation order. The free space in each page lets most updates stay in that page.
create table muster.tasks (
  seq bigint generated always as identity primary key,
  id text collate "C" not null unique,
  owner text not null,
  name text collate "C",
  priority bigint not null,
  created_at bigint not null,
  group_id text collate "C",
  generation bigint,
  element bigint,
  state text not null,
  reason text,
  cancel_reason text,
  attempt bigint not null,
  node_id text,
  retries bigint not null,
  losses bigint not null,
  not_before bigint,
  assigned_at bigint,
  started_at bigint,
  ended_at bigint,
  outcome text,
  -- Set while the state is terminal. History is pruned in this order.
  finished_at bigint,
  rank bigint,
  assigned_role text,
  given_back bigint,
  bundle text,
  spec text not null,
  -- The request that created the task, with its trace context, as JSON.
  origin text,
  -- The principal id of the task's owner.
  owner_id text not null
) with (fillfactor = 70);

-- A B-tree entry is limited to about 2,700 bytes, so text of any length is indexed by a prefix or a digest.
create index tasks_by_name on muster.tasks (left(name, 100)) where name is not null;
create index tasks_by_finish on muster.tasks (finished_at, seq) where finished_at is not null;
create index tasks_by_element on muster.tasks (group_id, element) where element is not null;
create index tasks_by_rank on muster.tasks (group_id, rank) where rank is not null;

create table muster.attempts (
  task_seq bigint not null,
  attempt bigint not null,
  node_id text not null,
  state text not null,
  reason text,
  assigned_at bigint not null,
  started_at bigint,
  ended_at bigint not null,
  outcome text,
  primary key (task_seq, attempt)
);

create function muster.digest(value text) returns bytea language sql immutable strict
as $$ select sha256(convert_to(value, 'UTF8')) $$;

create table muster.documents (
  collection text collate "C" not null,
  id text collate "C" not null,
  body text not null,
  collection_digest bytea generated always as (muster.digest(collection)) stored,
  id_digest bytea generated always as (muster.digest(id)) stored,
  primary key (collection_digest, id_digest)
);

create table muster.audit (
  seq bigint generated always as identity primary key,
  at bigint not null,
  actor text not null,
  action text not null,
  subject text not null,
  source text not null,
  result text not null,
  details text,
  request_id text
);

-- The leader lease. It is separate from the fence, so that a renewal never waits for a commit. Functions
-- that lock both rows lock the lease first.
create table muster.lease (
  is_only_row boolean primary key default true check (is_only_row),
  node_id text,
  -- A random identifier of the current epoch. Unlike the epoch's number, it cannot be issued a second time
  -- after the database has lost transactions.
  epoch_id uuid,
  expires_at timestamptz not null default '-infinity'
);
insert into muster.lease default values;

-- Every commit locks this row and checks the epoch.
create table muster.fence (
  is_only_row boolean primary key default true check (is_only_row),
  epoch bigint not null default 0,
  epoch_id uuid,
  -- The number of the last commit, and its value when the epoch began.
  counter bigint not null default 0,
  epoch_start bigint not null default 0,
  -- The failed calls of the last commit, or null if the commit was aborted.
  last_result jsonb,
  -- Set when a controller has found that commits were lost. The lease cannot be acquired while it is set.
  loss text
);
insert into muster.fence default values;

create function muster.state() returns jsonb language sql as $$
  select jsonb_build_object(
    'nodeId', case when expires_at > clock_timestamp() then node_id end,
    'epoch', epoch, 'epochId', fence.epoch_id, 'counter', counter, 'epochStart', epoch_start,
    'lastResult', last_result, 'loss', loss,
    'schema', (select max(number) from muster.schema_migrations))
  from muster.lease, muster.fence
$$;

-- Makes the current transaction wait for the disk, even if the server's default does not.
create function muster.commit_durably() returns void language plpgsql as $$
begin
  if current_setting('synchronous_commit') = 'off' then
    perform set_config('synchronous_commit', 'on', true);
  end if;
end $$;

create function muster.acquire_lease(node text, new_epoch_id uuid, duration_ms float8) returns jsonb
language plpgsql set lock_timeout = '3s' as $$
begin
  perform from muster.lease where expires_at <= clock_timestamp() for update;
  if found and (select loss from muster.fence) is null then
    perform muster.commit_durably();
    -- The previous leader may be in a long commit, or may have lost power before it ended a transaction.
    perform pg_terminate_backend(pid) from pg_locks
      where database = (select oid from pg_database where datname = current_database())
        and relation = 'muster.fence'::regclass and mode in ('RowShareLock', 'RowExclusiveLock')
        and pid <> pg_backend_pid();
    update muster.fence set epoch = epoch + 1, epoch_id = new_epoch_id, epoch_start = counter;
    update muster.lease set node_id = node, epoch_id = new_epoch_id,
      expires_at = clock_timestamp() + duration_ms * interval '1 millisecond';
  end if;
  return muster.state();
end $$;

-- A duration of 0 releases the lease.
create function muster.extend_lease(own_epoch_id uuid, duration_ms float8) returns jsonb
language plpgsql set lock_timeout = '3s' as $$
begin
  perform muster.commit_durably();
  update muster.lease set expires_at = clock_timestamp() + duration_ms * interval '1 millisecond'
    where epoch_id = own_epoch_id and expires_at > clock_timestamp();
  return muster.state();
end $$;

create function muster.record_loss(description text, seen_epoch bigint) returns jsonb
language plpgsql set lock_timeout = '3s' as $$
begin
  perform muster.commit_durably();
  update muster.lease set epoch_id = null, expires_at = '-infinity';
  update muster.fence set loss = coalesce(loss, description), epoch = greatest(epoch, seen_epoch) + 1,
    epoch_id = null, epoch_start = counter;
  return muster.state();
end $$;

-- Locks the fence and returns the commit counter. Returns null unless the caller holds the lease.
create function muster.lock_fence(own_epoch_id uuid) returns bigint language sql as $$
  select counter from muster.fence
  where epoch_id = own_epoch_id and (select expires_at > clock_timestamp() from muster.lease) for update
$$;

-- Applies a batch: an object with the rows of each kind of write. A row is an array of the kind and the
-- cells. Raises MU001 if a task exists and MU002 if a task is missing, with its id as the message. The
-- planner cannot estimate the size of a batch, so the settings make it look up each row by its index.
create function muster.apply_batch(batch jsonb, attempts_max bigint) returns void language plpgsql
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
        ended_at, outcome, finished_at, rank, assigned_role, given_back, bundle, spec, origin, owner_id)
      select r->>1, r->>2, r->>3, (r->>4)::bigint, (r->>5)::bigint, r->>6, (r->>7)::bigint, (r->>8)::bigint,
        r->>9, r->>10, r->>11, (r->>12)::bigint, r->>13, (r->>14)::bigint, (r->>15)::bigint,
        (r->>16)::bigint, (r->>17)::bigint, (r->>18)::bigint, (r->>19)::bigint, r->>20, (r->>21)::bigint,
        (r->>22)::bigint, r->>23, (r->>24)::bigint, r->>25, r->>26, r->>27, r->>28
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
      outcome = r->>13, finished_at = (r->>14)::bigint, rank = (r->>15)::bigint, assigned_role = r->>16,
      given_back = (r->>17)::bigint, bundle = r->>18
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

create function muster.first_id_except(writes jsonb, ids text[]) returns text language sql as $$
  select r->>1 from jsonb_array_elements(writes) r where r->>1 <> all (ids) limit 1
$$;

create function muster.raise_missing(writes jsonb) returns void language plpgsql as $$
begin
  raise sqlstate 'MU002' using message = (
    select r->>1 from jsonb_array_elements(writes) r
    where not exists (select from muster.tasks where id = r->>1) limit 1);
end $$;

-- Applies a group of calls as the commit with this number. Each call is an array of batches, and is atomic.
-- Returns the index, SQLSTATE and message of each failed call. Returns null, and changes nothing, unless the
-- caller holds the lease and the number is the next one.
create function muster.commit_group(own_epoch_id uuid, number bigint, calls jsonb, attempts_max bigint)
returns jsonb language plpgsql as $$
declare
  failed jsonb := '[]';
  batch jsonb;
  entry record;
begin
  if muster.lock_fence(own_epoch_id) is distinct from number - 1 then return null; end if;
  perform muster.commit_durably();
  for entry in select * from jsonb_array_elements(calls) with ordinality as input(batches, n) loop
    begin
      for batch in select * from jsonb_array_elements(entry.batches) loop
        perform muster.apply_batch(batch, attempts_max);
      end loop;
    exception when sqlstate 'MU001' or sqlstate 'MU002' or data_exception or program_limit_exceeded then
      failed := failed || jsonb_build_array(jsonb_build_array(entry.n - 1, sqlstate, sqlerrm));
    end;
  end loop;
  update muster.fence set counter = number, last_result = failed;
  return failed;
end $$;

-- Decides the outcome of a commit whose response did not arrive. If the commit has not been applied, this
-- uses up its number, so that it cannot be applied later. The update always writes the row: a response
-- then also proves that the commit has reached any synchronous replica.
create function muster.settle_commit(own_epoch_id uuid, number bigint) returns jsonb
language plpgsql set lock_timeout = '3s' as $$
begin
  perform muster.commit_durably();
  update muster.fence set counter = number, last_result = case when counter = number then last_result end
    where epoch_id = own_epoch_id and counter in (number - 1, number);
  return muster.state();
end $$;

-- Deletes finished tasks and audit entries. Returns their number, or null unless the caller holds the lease.
create function muster.prune(own_epoch_id uuid, task_seqs bigint[], audit_seqs bigint[]) returns bigint
language plpgsql as $$
declare
  deleted_count bigint;
begin
  if muster.lock_fence(own_epoch_id) is null then return null; end if;
  with deleted as (
    delete from muster.tasks where seq = any (task_seqs) and finished_at is not null returning seq
  ), deleted_attempts as (
    delete from muster.attempts where task_seq = any (array(select seq from deleted))
  ), deleted_entries as (
    delete from muster.audit where seq = any (audit_seqs) returning seq
  ) select (select count(*) from deleted) + (select count(*) from deleted_entries) into deleted_count;
  return deleted_count;
end $$;
