/** Tests for the local-socket endpoints. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Audit, auditMiddleware } from '../../cluster/accounts/controller/audit.ts';
import { ManualClock } from '../../cluster/membership/enrolment/testing.ts';
import { host } from '../../core/nodes/api/local-node.ts';
import { MusterError } from '../../lib/errors.ts';
import type { Caller } from '../../platform/http/api/caller.ts';
import { contextForCaller, EndpointHandlers } from '../../platform/http/api/handlers.ts';
import { createMemoryStore } from '../../platform/store/testing/memory-store.ts';
import { type Host, hostOperations } from './host.ts';

test('a node can be stopped when the disk is too full for the audit log', async () => {
  const store = createMemoryStore();
  await store.open();
  store.commit = () => Promise.reject(new MusterError('STORAGE_FULL', 'the disk is full'));
  // The test calls only `shutdown`.
  const daemon = { shutdown: async () => ({ tasks_left_running: 2 }) } as unknown as Host;
  const audit = new Audit(store, new ManualClock());
  const endpoints = new EndpointHandlers(auditMiddleware(audit)).add(host, hostOperations(daemon));
  const caller: Caller = {
    principal: { kind: 'local', id: 'local/0', actor: 'local', role: 'admin' },
    source: 'local',
  };
  const response = await endpoints.invoke('POST /node/shutdown', {}, contextForCaller(caller));
  assert.deepEqual(response, { tasks_left_running: 2 });
});
