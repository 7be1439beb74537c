-- The request that created a task, with its trace context, as JSON.
alter table task_specs add column origin text;

alter table audit add column request_id text;
