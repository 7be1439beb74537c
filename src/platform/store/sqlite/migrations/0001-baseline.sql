-- The baseline schema. Times are milliseconds since the Unix epoch.

-- The mutable state of each task. `seq` is the creation order: it sorts lists and keeps the
-- secondary indexes small.
create table tasks (
  seq integer primary key,
  id text not null unique,
  owner text not null,
  name text,
  priority integer not null,
  created_at integer not null,
  state text not null,
  reason text,
  cancel_reason text,
  attempt integer not null,
  node_id text,
  retries integer not null,
  losses integer not null,
  not_before integer,
  started_at integer,
  ended_at integer,
  outcome text,
  -- Set while the state is terminal. History is pruned in this order.
  finished_at integer,
  -- The task's group, such as a service or a job array, and the version of that group.
  group_id text,
  generation integer,
  -- In a job array: the task's index and, once it has ended, its position in the order of completion.
  element integer,
  rank integer,
  -- When the current or last attempt was assigned to its node, and with which role.
  assigned_at integer,
  assigned_role text,
  -- The attempts that waited in a bundle and never started.
  given_back integer,
  bundle text
) strict;

-- Every index slows down commits, so only frequent filters have one.
create index tasks_by_name on tasks (name) where name is not null;
create index tasks_by_finish on tasks (finished_at) where finished_at is not null;
create index tasks_by_element on tasks (group_id, element) where element is not null;
create index tasks_by_rank on tasks (group_id, rank) where rank is not null;
-- A covering index for list filters. Rows contain the tail of the output, so a table scan of a full
-- history would block commits for a third of a second. A scan of this index takes milliseconds.
create index tasks_listed on tasks (seq, element, group_id, state, owner, node_id, created_at);
-- Nearly every task passes through `queued` and `completed`, and `tasks_listed` serves those states.
create index tasks_by_rare_state on tasks (state) where state not in ('queued', 'completed');

-- Specs have their own table, so that updating a task does not rewrite its spec.
create table task_specs (
  seq integer primary key,
  spec text not null,
  -- The request that created the task, with its trace context, as JSON.
  origin text,
  -- The principal id of the task's owner.
  owner_id text not null
) strict;

create table attempts (
  task_seq integer not null,
  attempt integer not null,
  node_id text not null,
  state text not null,
  reason text,
  assigned_at integer not null,
  started_at integer,
  ended_at integer not null,
  outcome text,
  primary key (task_seq, attempt)
) strict, without rowid;

create table documents (
  collection text not null,
  id text not null,
  body text not null,
  primary key (collection, id)
) strict, without rowid;

create table audit (
  seq integer primary key autoincrement,
  at integer not null,
  actor text not null,
  action text not null,
  subject text not null,
  source text not null,
  result text not null,
  details text,
  request_id text
) strict;
