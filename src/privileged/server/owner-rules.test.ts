/** Tests that the privileged process enforces the owner's rules for networks, volumes and privileges. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Launch } from '../../execution/ports.ts';
import { loadConfig } from '../../platform/config/model/config.ts';
import { assertLaunchAllowed } from './owner-rules.ts';

const launch: Launch = {
  key: { taskId: 'a', attempt: 1 },
  directory: '/a',
  command: ['true'],
  env: {},
  stdin: false,
  isolationLevel: 'sandbox',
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
    { network: 'host', isolationLevel: 'container' },
    { isolationLevel: 'limits' },
  ];
  for (const change of onHost) {
    assertLaunchAllowed(configOf('permitted'), { ...launch, ...change });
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
    () => assertLaunchAllowed(config, { ...withVolume, isolationLevel: 'limits' }),
    /require a sandbox/,
  );
});

test('the daemon of a lent machine gets no privileges, engine or process without a sandbox', () => {
  const config = loadConfig({ flags: {}, env: {}, file: null });
  assertLaunchAllowed(config, { ...launch, container: { cap_add: ['chown'], user: '0' } }, true);
  const containers: readonly NonNullable<Launch['container']>[] = [
    { privileged: true },
    { cap_add: ['all'] },
    { cap_add: ['NET_RAW'] },
    { devices: [{ host: '/dev/sda', container: '/dev/sda' }] },
    { host_paths: [{ source: '/', target: '/host' }] },
    { host_pid: true },
    { host_ipc: true },
    { security_opt: ['seccomp=unconfined'] },
    { ulimits: { rtprio: { soft: 0, hard: -1 } } },
  ];
  for (const change of [
    { privileged: true },
    ...(['container', 'limits'] as const).map((isolationLevel) => ({ isolationLevel })),
    ...containers.map((container) => ({ container, privileged: false })),
  ]) {
    assert.throws(() => assertLaunchAllowed(config, { ...launch, ...change }, true), {
      code: 'PERMISSION_DENIED',
    });
    assertLaunchAllowed(config, { ...launch, ...change });
  }
});
