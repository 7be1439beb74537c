/** Tests for the local-socket endpoints. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { Audit, auditMiddleware } from '../../cluster/accounts/controller/audit.ts';
import { ManualClock } from '../../cluster/membership/enrolment/testing.ts';
import { host } from '../../core/nodes/api/local-node.ts';
import { MusterError } from '../../lib/errors.ts';
import type { Caller } from '../../platform/http/api/caller.ts';
import { contextForCaller, EndpointHandlers } from '../../platform/http/api/handlers.ts';
import { createMemoryStore } from '../../platform/store/testing/memory-store.ts';
import { type Host, hostOperations } from './host.ts';
import { totalTimeoutMs } from './shutdown.ts';

/** Requests a shutdown from a controller whose store handles the audit entry with `commit`. */
async function shutDown(commit: () => Promise<never>, clock = new ManualClock()) {
  const store = createMemoryStore();
  await store.open();
  store.commit = commit;
  // The test calls only `shutdown`.
  const daemon = { shutdown: async () => ({ tasks_left_running: 2 }) } as unknown as Host;
  const audit = new Audit(store, clock);
  const endpoints = new EndpointHandlers(auditMiddleware(audit)).add(host, hostOperations(daemon));
  const caller: Caller = {
    principal: { kind: 'local', id: 'local/0', actor: 'local', role: 'admin' },
    source: 'local',
  };
  return await endpoints.invoke('POST /node/shutdown', {}, contextForCaller(caller));
}

test('a node can be stopped when the disk is too full for the audit log', async () => {
  const full = () => Promise.reject(new MusterError('STORAGE_FULL', 'the disk is full'));
  assert.deepEqual(await shutDown(full), { tasks_left_running: 2 });
});

test('a leader without a majority responds before its shutdown ends', async () => {
  const clock = new ManualClock();
  const neverCommit = () => {
    clock.advance(totalTimeoutMs - 1);
    return new Promise<never>(() => {});
  };
  const response = await Promise.race([shutDown(neverCommit, clock), setImmediate('no response')]);
  assert.deepEqual(response, { tasks_left_running: 2 });
});
