-- What a task is a part of: a service. Null for what people submit.
alter table tasks add column group_id text;
alter table tasks add column generation integer;
