/** Tests for the order and the filter of the job list. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { compileListQuery } from '../../../lib/list-query.ts';
import { jobColumns, jobFields, type ListedJob } from './job-columns.ts';

const now = () => Date.parse('2027-01-05T12:00:00Z');
const jobOf = (name: string, fields: Partial<ListedJob>): ListedJob => ({
  id: name,
  name,
  kind: 'task',
  state: 'completed',
  owner: 'user:ann',
  priority: 'normal',
  created_at: '2027-01-05T11:00:00.000Z',
  reason: null,
  signal: null,
  started_at: null,
  exit_code: null,
  attempt: 1,
  execution_ms: null,
  remaining_ms: null,
  command: ['true'],
  nodes: [],
  counts: null,
  calls: null,
  ...fields,
});
const jobs = [
  jobOf('short', { execution_ms: 900, created_at: '2027-01-05T11:30:00.000Z' }),
  jobOf('running', { state: 'running', started_at: '2027-01-05T11:59:00Z' }),
  jobOf('long', { state: 'failed', execution_ms: 10_000, created_at: '2026-12-31T09:00:00.000Z' }),
];

const found = (query: { readonly filter?: string; readonly sort?: string }) =>
  compileListQuery(query, jobColumns(now), jobFields(now))(jobs).map(({ name }) => name);

test('jobs sort by their duration so far, their state and their time of submission', () => {
  assert.deepEqual(found({ sort: '-took' }), ['running', 'long', 'short']);
  assert.deepEqual(found({ sort: 'state' }), ['short', 'long', 'running']);
  assert.deepEqual(found({ sort: 'created' }), ['long', 'running', 'short']);
});

test('a filter compares durations in milliseconds', () => {
  assert.deepEqual(found({ filter: 'took>1000 -name:run' }), ['long']);
});
