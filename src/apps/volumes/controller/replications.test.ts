/** Tests a replication whose application has been removed. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { VolumeReplications } from './replications.ts';

test('the replication of a removed project names the command that ends it', async () => {
  const record = { id: 'r', ref: { kind: 'project', name: 'shop' }, owners: [], copy: {} };
  const ignore = () => undefined;
  // The promotion fails before it uses any other dependency.
  const replications = new VolumeReplications({
    access: { require: ignore },
    applications: {
      authorise: ignore,
      recordsOf: () => [],
      replicationsOf: () => [],
      contentOf: () => ({ names: [], paths: [] }),
    },
    clock: { now: () => 0 },
    log: { warn: ignore },
    queue: { dispatcher: { node: () => ({ online: true }) } },
    services: { all: [] },
    stopping: new AbortController().signal,
    operations: {
      start: (_subject: object, work: (context: object) => unknown) => ({
        ended: work({ signal: new AbortController().signal }),
      }),
    },
    volumes: {
      activations: new Map(),
      replications: { all: () => [['r', record]], get: () => record, put: ignore },
      commit: ignore,
    },
  } as never);
  await assert.rejects(replications.promote({} as never, 'shop').ended, /replicate shop --off/);
});
