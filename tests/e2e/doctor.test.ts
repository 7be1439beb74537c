import assert from 'node:assert/strict';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { DoctorReport, Finding } from '../../src/cluster/doctor/model/diagnose.ts';
import { until } from '../support/until.ts';
import { copyHome } from './support/copy-home.ts';
import type { Ended } from './support/execute.ts';
import type { MusterNode } from './support/muster-node.ts';
import { type TestBed, useTestBed } from './support/test-bed.ts';

/** The LAN of the test bed has no way out. */
const noTimeServers = { MUSTER_NTP_SERVERS: '' };
/** Everything that the doctor waits for has a deadline; with the node down it listens for 7 s. */
const program = join(import.meta.dirname, '..', '..', 'muster');

function reportOf({ stdout, stderr, exitCode }: Ended): DoctorReport {
  assert.notEqual(stdout, '', stderr);
  // Written by the doctor just now.
  const report = JSON.parse(stdout) as DoctorReport;
  assert.equal(exitCode, report.healthy ? 0 : 1, stdout);
  return report;
}

async function examine(node: MusterNode): Promise<DoctorReport> {
  const args = ['doctor', '--format', 'json'];
  return reportOf(await node.muster(args, { env: noTimeServers }));
}

function finding({ findings }: DoctorReport, check: string): Finding {
  const found = findings.find((each) => each.check === check);
  assert.ok(found, `nothing is said about ${check}: ${JSON.stringify(findings, null, 1)}`);
  return found;
}

/** Until every member was heard, which takes as long as they pause between two beacons. */
const untilAllHeard = async (nodes: readonly MusterNode[]) => {
  for (const node of nodes) {
    await until(`${node.name} hears the others`, async () => {
      const heard = (await (await node.client()).request('GET /network')).nodes;
      const byMulticast = heard.filter(({ channel }) => channel === 'multicast');
      return byMulticast.length === nodes.length - 1;
    });
  }
};

describe('muster doctor names what stands in the way', () => {
  let bed: TestBed;
  let nas: MusterNode;
  let pi: MusterNode;
  let box: MusterNode;

  const blocker = async (on: MusterNode, check: string, what: RegExp): Promise<Finding> => {
    const found = finding(await examine(on), check);
    assert.equal(found.level, 'blocker', JSON.stringify(found));
    assert.match(found.summary, what);
    assert.notEqual(found.suggestion, null);
    return found;
  };

  useTestBed(async (made) => {
    bed = made;
    await bed.lan.dropMulticast(['239.77.77.77', 'ff12::4d75:7374']);
    [nas, pi, box] = await bed.cluster(['nas', 'pi', 'box']);
  });

  test('multicast that is filtered', async () => {
    const report = finding(await examine(pi), 'multicast');
    assert.equal(report.level, 'blocker');
    assert.match(report.summary, /filtered: receiving multicast from 0 of 2 peers; 0 of 2 receive/);
    await bed.lan.passMulticast();
  });

  test('nothing, when all is well: every member in both directions', async () => {
    await untilAllHeard([nas, pi, box]);
    const report = await until('it finds nothing', async () => {
      const found = await examine(pi);
      return found.healthy && found;
    });
    assert.match(
      finding(report, 'multicast').summary,
      /from 2 of 2 peers; 2 of 2 receive it from this node$/,
    );
    assert.match(finding(report, 'peer:nas').summary, /both directions, gossip, https, link$/);
    assert.match(finding(report, 'peer:box').summary, /both directions, gossip, https$/);
    const { stdout } = await pi.muster(['doctor'], { env: noTimeServers });
    assert.match(stdout, /No blockers found/);
  });

  test('what gets through in one direction only, seen from both ends', async () => {
    await bed.lan.dropOneWay(box.machine, pi.machine);
    await blocker(
      pi,
      'peer:box',
      /receives packets from this node, but its replies are lost \(one way\)/,
    );
    await blocker(box, 'peer:pi', /reaches this node, but packets sent to it are lost/);
    assert.equal(finding(await examine(pi), 'peer:nas').level, 'ok');
    await bed.lan.healOneWay(box.machine, pi.machine);
  });

  test('an MTU that is too small on the way', async () => {
    await bed.lan.limitFrames(box.machine, 1000);
    await blocker(pi, 'peer:box', /large ones are lost: the path MTU/);
    await bed.lan.limitFrames(box.machine, 1500);
  });

  test('a firewall here that closes the gossip port', async () => {
    const rules = `table inet wall { chain in { type filter hook input priority 0; policy drop;
      iif lo accept; udp dport 7946 drop; ct state established,related accept; }; }`;
    const set = await pi.machine.execute('nft', ['-f', '-'], { stdin: rules });
    assert.equal(set.exitCode, 0, set.stderr);
    await blocker(pi, 'peer:nas', /do not reach the local gossip port/);
    assert.match(finding(await examine(pi), 'firewall').summary, /inet wall in/);
    await pi.machine.expect('nft', 'delete', 'table', 'inet', 'wall');
  });

  test('a firewall at the other end that lets in no datagrams', async () => {
    const rules = `table inet wall { chain in { type filter hook input priority 0; policy accept;
      udp dport 7946 drop; }; }`;
    const set = await box.machine.execute('nft', ['-f', '-'], { stdin: rules });
    assert.equal(set.exitCode, 0, set.stderr);
    await blocker(pi, 'peer:box', /is reachable over TCP, but does not respond over UDP/);
    await box.machine.expect('nft', 'delete', 'table', 'inet', 'wall');
  });

  test('a clock at which the certificate is not valid', async () => {
    const wrong = ['-f', '-2y', program, 'doctor', '--format', 'json'];
    const env = {
      ...noTimeServers,
      MUSTER_HOME: pi.home,
      FAKETIME_DONT_FAKE_MONOTONIC: '1',
    };
    const report = reportOf(await pi.machine.execute('faketime', wrong, { env }));
    const { level, summary, suggestion } = finding(report, 'certificate');
    assert.equal(level, 'blocker');
    assert.match(summary, /not valid yet: the local clock is behind/);
    assert.match(suggestion ?? '', /set the clock/);
  });

  test('with the node down it hears and asks by itself, and ends', async () => {
    await pi.stop();
    const report = await examine(pi);
    assert.equal(finding(report, 'daemon').level, 'warning');
    assert.equal(finding(report, 'multicast').level, 'ok', JSON.stringify(report, null, 1));
    assert.equal(finding(report, 'peer:nas').level, 'ok', JSON.stringify(report, null, 1));
    assert.equal(finding(report, 'peer:box').level, 'ok');
    await pi.up();
  });

  test('a newcomer hears the cluster; then one on an interface that nobody reaches, with flags', async () => {
    const lone = await bed.node('lone');
    const found = finding(await examine(lone), 'clusters');
    assert.match(found.summary, /^clusters discovered: home at 10\.77\.0\.\d:7443$/);
    await lone.machine.expect('ip', 'link', 'add', 'docker0', 'type', 'bridge');
    await lone.machine.expect('ip', 'address', 'add', '172.17.0.1/16', 'dev', 'docker0');
    await lone.machine.expect('ip', 'link', 'set', 'docker0', 'up');
    await lone.up({ args: ['--bind', '172.17.0.1', '--gossip-encryption', 'off'] });
    assert.match(
      finding(await examine(lone), 'gossip').summary,
      /runs with different gossip settings/,
    );
    await blocker(lone, 'interfaces', /known? .*172\.17\.0\.1.* cannot reach: it is on docker0/);
    await lone.stop();
  });

  test('a second machine with the identity of this one', async () => {
    const twin = await bed.node('twin');
    await box.stop();
    await copyHome(box, twin);
    await box.up();
    await twin.up({ args: ['--moved'] });
    await until('the twin is heard', async () => {
      const { findings } = await examine(box);
      return findings.some(({ check, level }) => check === 'duplicate' && level === 'blocker');
    });
    await twin.stop();
  });
});
