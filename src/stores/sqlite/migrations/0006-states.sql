-- `tasks_listed` has the state, too. An index of its own took a fifth of the store's time: each step of each task
-- moved an entry from one end of it to another.
drop index tasks_by_state;
