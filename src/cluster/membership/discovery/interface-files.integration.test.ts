/** Tests interface classification against a fake sysfs directory. */
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, before, test } from 'node:test';
import { whyNotLanInterface } from './interface-files.ts';

const mac = '02:00:00:00:00:01';
let directory = '';

before(async () => {
  directory = await mkdtemp(join(tmpdir(), 'muster-net-'));
});
after(() => rm(directory, { recursive: true }));

/** Creates the sysfs entry of an interface. By default it is up and supports multicast. */
async function createInterface(
  name: string,
  files: Readonly<Record<string, string>> = {},
): Promise<string> {
  for (const [file, text] of Object.entries({ address: `${mac}\n`, flags: '0x1003\n', ...files })) {
    const path = join(directory, name, file);
    await mkdir(dirname(path), { recursive: true });
    await writeFile(path, text);
  }
  return name;
}
const why = (name: string, address = mac) => whyNotLanInterface(name, address, directory);

test('NICs, VLANs, bonds and the container end of a veth are LAN interfaces', async () => {
  assert.equal(await why(await createInterface('eth0', { 'device/vendor': '' })), null);
  assert.equal(await why(await createInterface('bond0', { uevent: 'DEVTYPE=bond\n' })), null);
  assert.equal(await why(await createInterface('eth0.7', { uevent: 'DEVTYPE=vlan\n' })), null);
  assert.equal(await why(await createInterface('c0')), null);
});

test('container bridges, bridge ports and tunnels are not LAN interfaces', async () => {
  await createInterface('veth1', { 'brport/state': '' });
  const reasons = {
    docker0: await why(await createInterface('docker0', { 'bridge/id': '', 'brif/veth1': '' })),
    veth1: await why('veth1'),
    tun0: await why(await createInterface('tun0', { tun_flags: '0x1', flags: '0x1091' })),
    tap0: await why(await createInterface('tap0', { tun_flags: '0x2' })),
    wg0: await why(await createInterface('wg0', { uevent: 'DEVTYPE=wireguard\n' })),
    ifb0: await why(await createInterface('ifb0', { flags: '0x82' })),
  };
  assert.deepEqual(reasons, {
    docker0: 'the interface is a bridge without a physical NIC',
    veth1: 'the interface is a bridge port',
    tun0: 'the interface is a tunnel',
    tap0: 'the interface is a tunnel',
    wg0: 'the interface is a tunnel',
    ifb0: 'the interface does not support multicast',
  });
});

test('a bridge with a physical NIC is a LAN interface', async () => {
  await createInterface('enp3s0', { 'device/vendor': '', 'brport/state': '' });
  assert.equal(
    await why(await createInterface('vmbr0', { 'bridge/id': '', 'brif/enp3s0': '' })),
    null,
  );
});

test('falls back to the name if sysfs shows another namespace or lacks the interface', async () => {
  assert.equal(await why('eth0', 'aa:aa:aa:aa:aa:aa'), null);
  assert.equal(
    await why('docker0', 'aa:aa:aa:aa:aa:aa'),
    'the interface name suggests a virtual device',
  );
  assert.equal(await why('utun4'), 'the interface name suggests a virtual device');
});
