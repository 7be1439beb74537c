-- Of a task that is an element of an array: which one, and, once it has ended, its place among those that have.
alter table tasks add column element integer;
alter table tasks add column rank integer;
create index tasks_by_element on tasks (group_id, element) where element is not null;
create index tasks_by_rank on tasks (group_id, rank) where rank is not null;
