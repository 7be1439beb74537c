-- All that a list may ask of a task. A row holds the end of its output, so that to look through a full history
-- takes a third of a second, while every commit waits; to look through this takes milliseconds.
create index tasks_listed on tasks (seq, element, group_id, state, owner, node_id, created_at);
drop index tasks_by_owner;
drop index tasks_by_node;
