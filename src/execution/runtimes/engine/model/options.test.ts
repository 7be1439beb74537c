/** Tests the validation of container settings, and the capabilities and privileges that they give. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ContainerOptions } from '../../../../domain/runtimes/container-options.ts';
import { checkContainerOptions } from './check-options.ts';
import { capabilitiesOf, privilegedReasons } from './privileges.ts';

const invalidField = (options: ContainerOptions, isHostNetwork = false) =>
  checkContainerOptions(options, { isHostNetwork })?.field;

test('settings that real Compose files use are valid', () => {
  const options: ContainerOptions = {
    user: 'www-data:33',
    stop_signal: 'SIGRTMIN+3',
    cap_add: ['cap_net_admin'],
    ulimits: { memlock: { soft: -1, hard: -1 }, nofile: { soft: 1024, hard: -1 } },
    sysctls: { 'net.ipv4.ip_local_port_range': '1024 65000', 'kernel.shmmax': '1' },
    dns: ['1.1.1.1', '2606:4700:4700::1111'],
    extra_hosts: { 'host.docker.internal': ['host-gateway'] },
    security_opt: ['apparmor:unconfined', 'label=disable'],
    host_paths: [{ source: '/', target: '/host' }],
  };
  assert.equal(invalidField(options), undefined);
});

test('an invalid setting is reported with its field', () => {
  const cases: readonly ContainerOptions[] = [
    { user: 'a:b:c' },
    { group_add: ['-x'] },
    { hostname: 'a b' },
    { stop_signal: 'SIGNOPE' },
    { tmpfs: { '/a/../b': {} } },
    { tmpfs: { '': {} } },
    { cap_drop: ['EVERYTHING'] },
    { ulimits: { files: { soft: 1, hard: 1 } } },
    { ulimits: { nofile: { soft: -1, hard: 1 } } },
    { sysctls: { 'vm.overcommit_memory': '1' } },
    { sysctls: { 'kernel.shmmax': '1' }, host_ipc: true },
    { dns: ['example.org'] },
    { extra_hosts: { 'a\nb': ['10.0.0.1'] } },
    { devices: [{ host: 'dev/a', container: '/dev/a' }] },
    { security_opt: ['seccomp=/etc/shadow'] },
    { host_paths: [{ source: '/a', target: '/' }] },
  ];
  for (const options of cases)
    assert.equal(invalidField(options), Object.keys(options)[0], JSON.stringify(options));
  assert.equal(invalidField({ sysctls: { 'net.ipv4.ip_forward': '1' } }, true), 'sysctls');
});

test('an added capability wins over a dropped one, unless all are added', () => {
  assert.deepEqual(capabilitiesOf({ cap_drop: ['all'], cap_add: ['CAP_KILL'] }), ['KILL']);
  assert.ok(capabilitiesOf({ cap_drop: ['KILL'], cap_add: ['KILL'] }).includes('KILL'));
  const allButKill = capabilitiesOf({ cap_drop: ['KILL'], cap_add: ['ALL'] });
  assert.deepEqual([allButKill.includes('KILL'), allButKill.includes('SYS_ADMIN')], [false, true]);
});

test('the host network is privileged only with an image and host_access', () => {
  const spec = { image: 'a', host_network: true, host_access: {} };
  assert.deepEqual(privilegedReasons(spec), ['host network']);
  assert.deepEqual(privilegedReasons({ ...spec, image: undefined }), []);
  assert.deepEqual(privilegedReasons({ ...spec, host_access: undefined }), []);
});
