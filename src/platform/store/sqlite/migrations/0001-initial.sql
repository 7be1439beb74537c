-- Tasks. seq is the order of insertion, which is the order of creation: it orders lists and keeps
-- the secondary indexes small. What an update changes stands apart from the spec, so that no update
-- rewrites a spec.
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
  -- Set while the state is terminal: the order in which history is pruned.
  finished_at integer
) strict;

-- One index per filter that is asked often. Each costs on every write (bench: store-commit), so
-- there is none for created_at; state is indexed whole, which is cheaper than a partial index.
create index tasks_by_state on tasks (state);
create index tasks_by_owner on tasks (owner);
create index tasks_by_name on tasks (name) where name is not null;
create index tasks_by_node on tasks (node_id) where node_id is not null;
create index tasks_by_finish on tasks (finished_at) where finished_at is not null;

create table task_specs (
  seq integer primary key,
  spec text not null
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
  details text
) strict;
