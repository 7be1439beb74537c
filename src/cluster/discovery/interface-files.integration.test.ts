import assert from 'node:assert/strict';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, before, test } from 'node:test';
import { whyNotReal } from './interface-files.ts';

const mac = '02:00:00:00:00:01';
let directory = '';

before(async () => {
  directory = await mkdtemp(join(tmpdir(), 'muster-net-'));
});
after(() => rm(directory, { recursive: true }));

/** An interface as the kernel shows it; up and with multicast, unless the files say otherwise. */
async function made(name: string, files: Readonly<Record<string, string>> = {}): Promise<string> {
  for (const [file, text] of Object.entries({ address: `${mac}\n`, flags: '0x1003\n', ...files })) {
    const path = join(directory, name, file);
    await mkdir(dirname(path), { recursive: true });
    await writeFile(path, text);
  }
  return name;
}
const why = (name: string, address = mac) => whyNotReal(name, address, directory);

test('cards, VLANs, bonds and the end of a veth in a container are real', async () => {
  assert.equal(await why(await made('eth0', { 'device/vendor': '' })), null);
  assert.equal(await why(await made('bond0', { uevent: 'DEVTYPE=bond\n' })), null);
  assert.equal(await why(await made('eth0.7', { uevent: 'DEVTYPE=vlan\n' })), null);
  assert.equal(await why(await made('c0')), null);
});

test('bridges of container engines, what is plugged into them, and tunnels are not', async () => {
  await made('veth1', { 'brport/state': '' });
  const reasons = {
    docker0: await why(await made('docker0', { 'bridge/id': '', 'brif/veth1': '' })),
    veth1: await why('veth1'),
    tun0: await why(await made('tun0', { tun_flags: '0x1', flags: '0x1091' })),
    tap0: await why(await made('tap0', { tun_flags: '0x2' })),
    wg0: await why(await made('wg0', { uevent: 'DEVTYPE=wireguard\n' })),
    ifb0: await why(await made('ifb0', { flags: '0x82' })),
  };
  assert.deepEqual(reasons, {
    docker0: 'it is a bridge without a card',
    veth1: 'it is plugged into a bridge',
    tun0: 'it is a tunnel',
    tap0: 'it is a tunnel',
    wg0: 'it is a tunnel',
    ifb0: 'it has no multicast',
  });
});

test('a bridge with a card in it carries the address of the machine, and is real', async () => {
  await made('enp3s0', { 'device/vendor': '', 'brport/state': '' });
  assert.equal(await why(await made('vmbr0', { 'bridge/id': '', 'brif/enp3s0': '' })), null);
});

test('where the kernel shows another namespace, or nothing, the name decides', async () => {
  assert.equal(await why('eth0', 'aa:aa:aa:aa:aa:aa'), null);
  assert.equal(await why('docker0', 'aa:aa:aa:aa:aa:aa'), 'its name is that of an inner one');
  assert.equal(await why('utun4'), 'its name is that of an inner one');
});
