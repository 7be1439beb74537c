-- Nearly every task is queued and then completed: to index these two states cost each of its steps, and a list of
-- so many is found sooner in `tasks_listed`. The others are few, and asked for every few seconds.
drop index tasks_by_state;
create index tasks_by_rare_state on tasks (state) where state not in ('queued', 'completed');
