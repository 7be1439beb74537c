/** End-to-end tests of the host names and addresses that node certificates cover. */
import assert from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { MemberView } from '../../../src/cluster/membership/gossip/api.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, untilOnline, useTestBed } from '../support/test-bed.ts';

describe('HTTPS access to a node by a client that trusts the cluster CA', () => {
  let bed: TestBed;
  let first: MusterNode;
  let nas: MusterNode;
  let caPath: string;

  const trustCa = async () => {
    caPath = join(bed.directory, `${Date.now()}.pem`);
    await writeFile(caPath, await first.expect('ca', 'show', '--pem'));
  };
  /**
   * Requests `name` at `address` with curl, trusting the CA. Returns curl's stderr, which is empty
   * on success.
   */
  const curlError = async (name: string, address: string): Promise<string> => {
    const options = ['--silent', '--show-error', '--output', '/dev/null', '--cacert', caPath];
    const to = ['--resolve', `${name}:7443:${address}`, '--max-time', '5'];
    const { stderr } = await nas.machine.execute('curl', [
      ...options,
      ...to,
      `https://${name}:7443/health`,
    ]);
    return stderr;
  };
  const untilTrusted = (address: string, ...names: readonly string[]) =>
    until(`${address} is trusted as ${names.join()}`, async () => {
      for (const name of [address, ...names]) {
        if ((await curlError(name, address)) !== '') return false;
      }
      return true;
    });
  const address = (node: MusterNode, action: 'add' | 'delete', value: string) =>
    node.machine.expect('ip', 'address', action, `${value}/24`, 'dev', 'eth0');

  useTestBed(async (testBed) => {
    bed = testBed;
    [first, nas] = await bed.cluster(['first', 'nas']);
    await trustCa();
  });

  test("the certificate covers the node's names and all its addresses, including new ones", async () => {
    for (const node of [first, nas]) {
      await untilTrusted(bed.lan.addressOf(node.machine), `${node.name}.local`);
    }
    await address(first, 'add', '10.77.0.101');
    await address(nas, 'add', '10.77.0.102');
    await untilTrusted('10.77.0.101', 'first.local');
    await untilTrusted('10.77.0.102', 'nas.local');

    for (const node of [first, nas]) await address(node, 'delete', bed.lan.addressOf(node.machine));
    await address(first, 'add', '10.77.0.101').catch(() => {});
    await address(nas, 'add', '10.77.0.102').catch(() => {});
    await untilTrusted('10.77.0.101', 'first.local');
    await untilTrusted('10.77.0.102', 'nas.local');
    await untilOnline(first, 2);
    assert.match(await curlError('router.local', '10.77.0.102'), /certificate|name/i);
    assert.equal(await first.expect('ca', 'show', '--pem'), await readFile(caPath, 'utf8'));
  });

  test('a node gets no certificate for a .local name that another device uses', async () => {
    const printer = await bed.machine('lp');
    const path = join(import.meta.dirname, '../support/mdns-peer.ts');
    const args = [path, bed.lan.addressOf(printer), 'printer.local'];
    const peer = printer.start(process.execPath, args, { isLongRunning: true });
    await until('the printer is listening', () => peer.stdout !== '');
    const impostor = await bed.node('printer');
    await impostor.up({ join: (await (await first.client()).request('POST /join/codes')).code });
    await address(impostor, 'add', '10.77.0.103');
    await untilTrusted('10.77.0.103', 'printer.muster.internal');
    assert.match(await curlError('printer.local', '10.77.0.103'), /certificate/);
    // The name becomes available once the printer is gone.
    await printer.powerOff();
    await address(impostor, 'add', '10.77.0.104');
    await untilTrusted('10.77.0.104', 'printer.local');
    await impostor.powerOff();
  });

  test('a new CA covers a new domain, and clients that trust the old CA still connect', async () => {
    const env = { MUSTER_DOMAIN: 'corp.internal' };
    await first.down();
    await first.up({ env });
    await until(
      'the other node is online again',
      async () => (await first.status()).nodes.online === 2,
    );
    const oldCaPath = caPath;
    await first.expect('ca', 'regen', '--yes');
    await trustCa();
    const newCaPath = caPath;
    const hosts = [
      ['first', '10.77.0.101'],
      ['nas', '10.77.0.102'],
    ] as const;
    const untilBothTrusted = async () => {
      for (const [host, at] of hosts)
        await untilTrusted(at, `${host}.local`, `${host}.corp.internal`);
    };
    await untilBothTrusted();
    caPath = oldCaPath;
    for (const [host, at] of hosts) await untilTrusted(at, `${host}.local`);
    caPath = newCaPath;
    await first.expect('ca', 'retire', '--yes');
    await untilBothTrusted();
  });

  test('renaming a node by command or configuration takes effect everywhere', async () => {
    const isNamed = async (name: string) => {
      const members = await first.json<MemberView[]>('members');
      const nodes = await first.nodes();
      const isOnline = nodes.some((node) => node.name === name && node.state === 'online');
      return (
        isOnline && members.map((member) => member.name).join() === ['first', name].sort().join()
      );
    };
    await first.expect('nodes', 'rename', 'nas', 'rig');
    await until('the node is named rig everywhere', () => isNamed('rig'));
    await untilTrusted('10.77.0.102', 'rig.local', 'rig.muster.internal');
    const printName = ['--', 'sh', '-c', 'echo $MUSTER_NODE'];
    for (const name of ['rig', 'nas']) {
      assert.equal((await first.expect('run', '--on', name, ...printName)).trim(), 'rig');
    }
    await nas.down();
    await nas.up({ env: { MUSTER_NAME: 'gpu-box' } });
    await until('the node is named gpu-box everywhere', () => isNamed('gpu-box'));
    const { stderr } = await first.muster(['nodes', 'rename', 'gpu-box', 'rig']);
    assert.match(stderr, /set in its configuration file/);
    const events = await (await first.client()).request('GET /events', { kind: 'node' });
    const renamed = events.filter(({ type }) => type === 'node.renamed');
    assert.deepEqual(
      renamed.map(({ cause }) => cause),
      ['renamed from nas', 'renamed from rig'],
    );
    // The controller's node can be renamed too.
    await first.expect('nodes', 'rename', 'first', 'boss');
    await untilTrusted('10.77.0.101', 'boss.muster.internal');
    assert.equal((await first.status()).node.name, 'boss');
  });
});
