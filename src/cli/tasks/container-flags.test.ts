/** Tests the conversion of Docker's flags to container settings. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { containerOptionsOf } from './container-flags.ts';

test('container flags have the forms that Docker accepts', () => {
  assert.equal(containerOptionsOf({}), undefined);
  const options = containerOptionsOf({
    tmpfs: ['/run', '/cache:rw,size=1m,mode=1777,exec'],
    ulimit: ['nofile=10:20', 'memlock=-1'],
    addHost: ['nas:10.0.0.9', 'nas=[fd00::9]'],
    device: ['/dev/dri', '/dev/sda:r', '/dev/ttyUSB0:/dev/zigbee:rw'],
    hostPath: ['/proc:/host/proc:ro', '/run/docker.sock'],
    securityOpt: ['no-new-privileges:false', 'seccomp=unconfined'],
    pid: 'host',
  });
  assert.deepEqual(options, {
    tmpfs: { '/run': {}, '/cache': { size_bytes: 1 << 20, mode: 0o1777, exec: true } },
    ulimits: { nofile: { soft: 10, hard: 20 }, memlock: { soft: -1, hard: -1 } },
    extra_hosts: { nas: ['10.0.0.9', 'fd00::9'] },
    devices: [
      { host: '/dev/dri', container: '/dev/dri' },
      { host: '/dev/sda', container: '/dev/sda', permissions: 'r' },
      { host: '/dev/ttyUSB0', container: '/dev/zigbee', permissions: 'rw' },
    ],
    host_paths: [
      { source: '/proc', target: '/host/proc', read_only: true },
      { source: '/run/docker.sock', target: '/run/docker.sock' },
    ],
    no_new_privileges: false,
    security_opt: ['seccomp=unconfined'],
    host_pid: true,
  });
  for (const flags of [{ ulimit: ['nofile'] }, { sysctl: ['a'] }, { hostPath: ['/a:/b:z'] }])
    assert.throws(() => containerOptionsOf(flags), { code: 'INVALID_ARGUMENT' });
});
