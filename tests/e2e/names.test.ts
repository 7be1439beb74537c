import assert from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { MemberView } from '../../src/cluster/gossip/api.ts';
import { until } from '../support/until.ts';
import type { MusterNode } from './support/muster-node.ts';
import { type TestBed, untilOnline, useTestBed } from './support/test-bed.ts';

describe('a machine of people who trust the cluster', () => {
  let bed: TestBed;
  let first: MusterNode;
  let nas: MusterNode;
  let caPath: string;

  const trustCa = async () => {
    caPath = join(bed.directory, `${Date.now()}.pem`);
    await writeFile(caPath, await first.expect('ca', 'show', '--pem'));
  };
  /** What curl, which trusts the CA, says of the node here under this name; empty: it is content. */
  const complaint = async (name: string, address: string): Promise<string> => {
    const options = ['--silent', '--show-error', '--output', '/dev/null', '--cacert', caPath];
    const to = ['--resolve', `${name}:7443:${address}`, '--max-time', '5'];
    const { stderr } = await nas.machine.execute('curl', [
      ...options,
      ...to,
      `https://${name}:7443/health`,
    ]);
    return stderr;
  };
  const untilOpen = (address: string, ...names: readonly string[]) =>
    until(`${address} opens as ${names.join()}`, async () => {
      for (const name of [address, ...names]) {
        if ((await complaint(name, address)) !== '') return false;
      }
      return true;
    });
  const address = (node: MusterNode, endpoint: 'add' | 'delete', value: string) =>
    node.machine.expect('ip', 'address', endpoint, `${value}/24`, 'dev', 'eth0');

  useTestBed(async (made) => {
    bed = made;
    [first, nas] = await bed.cluster(['first', 'nas']);
    await trustCa();
  });

  test('opens under its names and at all of its addresses, also those that it gets later', async () => {
    for (const node of [first, nas]) {
      await untilOpen(bed.lan.addressOf(node.machine), `${node.name}.local`);
    }
    await address(first, 'add', '10.77.0.101');
    await address(nas, 'add', '10.77.0.102');
    await untilOpen('10.77.0.101', 'first.local');
    await untilOpen('10.77.0.102', 'nas.local');

    for (const node of [first, nas]) await address(node, 'delete', bed.lan.addressOf(node.machine));
    await address(first, 'add', '10.77.0.101').catch(() => {});
    await address(nas, 'add', '10.77.0.102').catch(() => {});
    await untilOpen('10.77.0.101', 'first.local');
    await untilOpen('10.77.0.102', 'nas.local');
    await untilOnline(first, 2);
    assert.match(await complaint('router.local', '10.77.0.102'), /certificate|name/i);
    assert.equal(await first.expect('ca', 'show', '--pem'), await readFile(caPath, 'utf8'));
  });

  test('does not open as a printer because a member calls itself so', async () => {
    const printer = await bed.machine('lp');
    const path = join(import.meta.dirname, 'support', 'mdns-peer.ts');
    const args = [path, bed.lan.addressOf(printer), 'printer.local'];
    const peer = printer.start(process.execPath, args, { isLasting: true });
    await until('the printer listens', () => peer.stdout !== '');
    const thief = await bed.node('printer');
    await thief.up({ join: (await (await first.client()).request('POST /join/codes')).code });
    await address(thief, 'add', '10.77.0.103');
    await untilOpen('10.77.0.103', 'printer.muster.internal');
    assert.match(await complaint('printer.local', '10.77.0.103'), /certificate/);
    // Once it is gone for good, its name is free.
    await printer.powerOff();
    await address(thief, 'add', '10.77.0.104');
    await untilOpen('10.77.0.104', 'printer.local');
    await thief.powerOff();
  });

  test('opens under a name that only its new CA may vouch for, and who knows the old one is let in', async () => {
    const env = { MUSTER_DOMAIN: 'corp.internal' };
    await first.down();
    await first.up({ env });
    await until('the other is back', async () => (await first.status()).nodes.online === 2);
    const former = caPath;
    await first.expect('ca', 'regen', '--yes');
    await trustCa();
    const now = caPath;
    const places = [
      ['first', '10.77.0.101'],
      ['nas', '10.77.0.102'],
    ] as const;
    const untilBothOpen = async () => {
      for (const [host, at] of places)
        await untilOpen(at, `${host}.local`, `${host}.corp.internal`);
    };
    await untilBothOpen();
    caPath = former;
    for (const [host, at] of places) await untilOpen(at, `${host}.local`);
    caPath = now;
    await first.expect('ca', 'retire', '--yes');
    await untilBothOpen();
  });

  test('has the name that an admin or its own settings give it, everywhere', async () => {
    const isCalled = async (name: string) => {
      const members = await first.json<MemberView[]>('members');
      const nodes = await first.nodes();
      const isOnline = nodes.some((node) => node.name === name && node.state === 'online');
      return (
        isOnline && members.map((member) => member.name).join() === ['first', name].sort().join()
      );
    };
    await first.expect('nodes', 'rename', 'nas', 'rig');
    await until('all call it rig', () => isCalled('rig'));
    await untilOpen('10.77.0.102', 'rig.local', 'rig.muster.internal');
    const printName = ['--', 'sh', '-c', 'echo $MUSTER_NODE'];
    for (const name of ['rig', 'nas']) {
      assert.equal((await first.expect('run', '--on', name, ...printName)).trim(), 'rig');
    }
    await nas.down();
    await nas.up({ env: { MUSTER_NAME: 'gpu-box' } });
    await until('all call it gpu-box', () => isCalled('gpu-box'));
    const { stderr } = await first.muster(['nodes', 'rename', 'gpu-box', 'rig']);
    assert.match(stderr, /set in its configuration file/);
    const events = await (await first.client()).request('GET /events', { kind: 'node' });
    const renamed = events.filter(({ type }) => type === 'node.renamed');
    assert.deepEqual(
      renamed.map(({ cause }) => cause),
      ['it was nas', 'it was rig'],
    );
    // The node of the controller, too.
    await first.expect('nodes', 'rename', 'first', 'boss');
    await untilOpen('10.77.0.101', 'boss.muster.internal');
    assert.equal((await first.status()).node.name, 'boss');
  });
});
