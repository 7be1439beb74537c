-- When the current or last attempt was given to its node.
alter table tasks add column assigned_at integer;
