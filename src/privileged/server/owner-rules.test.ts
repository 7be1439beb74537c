/** Tests that the privileged process enforces the owner's rules for the host network and for volumes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Launch } from '../../drivers/ports.ts';
import { loadConfig } from '../../platform/config/model/config.ts';
import { assertLaunchAllowed } from './owner-rules.ts';

const launch: Launch = {
  key: { taskId: 'a', attempt: 1 },
  directory: '/a',
  command: ['true'],
  env: {},
  stdin: false,
  isolationLevel: 2,
  network: 'outbound',
  outputBytes: 1,
  leased: false,
};

test('a compromised daemon cannot use the host network if the owner forbids it', () => {
  const configOf = (rule: string) =>
    loadConfig({ flags: {}, env: { MUSTER_WORKER_HOST_NETWORK: rule }, file: null });
  assertLaunchAllowed(configOf('forbid'), launch);
  const onHost: readonly Partial<Launch>[] = [
    { network: 'host' },
    { network: 'host', isolationLevel: 3 },
    { isolationLevel: 1 },
  ];
  for (const change of onHost) {
    assertLaunchAllowed(configOf('operators'), { ...launch, ...change });
    assert.throws(
      () => assertLaunchAllowed(configOf('forbid'), { ...launch, ...change }),
      /forbids the host network/,
    );
  }
});

test('a compromised daemon cannot give a volume to an attempt without a sandbox', () => {
  const config = loadConfig({ flags: {}, env: {}, file: null });
  const withVolume = { ...launch, volumes: { '/data': 'data' } };
  assertLaunchAllowed(config, withVolume);
  assert.throws(
    () => assertLaunchAllowed(config, { ...withVolume, isolationLevel: 1 }),
    /require a sandbox/,
  );
});
