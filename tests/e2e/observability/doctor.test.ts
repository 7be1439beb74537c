/** End-to-end tests of `muster doctor` against real network, clock and identity faults. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { DoctorReport } from '../../../src/observability/doctor/model/diagnose.ts';
import type { Finding } from '../../../src/observability/doctor/model/finding.ts';
import { until } from '../../support/until.ts';
import { copyHome } from '../support/copy-home.ts';
import type { Ended } from '../support/execute.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

/** The test LAN has no Internet access. */
const noTimeServers = { MUSTER_NTP_SERVERS: '' };
/** Path of the `muster` launcher, for running it under faketime. */
const program = join(import.meta.dirname, '../../../muster');

function reportOf({ stdout, stderr, exitCode }: Ended): DoctorReport {
  assert.notEqual(stdout, '', stderr);
  // `muster doctor` just printed this, so its shape is known.
  const report = JSON.parse(stdout) as DoctorReport;
  assert.equal(exitCode, report.healthy ? 0 : 1, stdout);
  return report;
}

async function runDoctor(node: MusterNode): Promise<DoctorReport> {
  const args = ['doctor', '--format', 'json'];
  return reportOf(await node.muster(args, { env: noTimeServers }));
}

function finding({ findings }: DoctorReport, check: string): Finding {
  const found = findings.find((each) => each.check === check);
  assert.ok(found, `no finding for ${check}: ${JSON.stringify(findings, null, 1)}`);
  return found;
}

/**
 * Waits until each node has received multicast from all others, which takes up to one beacon
 * interval.
 */
const untilAllDiscovered = async (nodes: readonly MusterNode[]) => {
  for (const node of nodes) {
    await until(`${node.name} receives beacons from the other nodes`, async () => {
      const discovered = (await (await node.client()).request('GET /network')).nodes;
      const byMulticast = discovered.filter(({ channel }) => channel === 'multicast');
      return byMulticast.length === nodes.length - 1;
    });
  }
};

describe('muster doctor', () => {
  let bed: TestBed;
  let nas: MusterNode;
  let pi: MusterNode;
  let box: MusterNode;

  const blocker = async (
    on: MusterNode,
    check: string,
    summaryPattern: RegExp,
  ): Promise<Finding> => {
    const found = finding(await runDoctor(on), check);
    assert.equal(found.level, 'blocker', JSON.stringify(found));
    assert.match(found.summary, summaryPattern);
    assert.notEqual(found.suggestion, null);
    return found;
  };

  useTestBed(async (testBed) => {
    bed = testBed;
    await bed.lan.dropMulticast(['239.77.77.77', 'ff12::4d75:7374']);
    // The nodes inherit the umask of a hardened server.
    const umask = process.umask(0o077);
    [nas, pi, box] = await bed.cluster(['nas', 'pi', 'box']).finally(() => process.umask(umask));
  });

  test('reports filtered multicast', async () => {
    const report = finding(await runDoctor(pi), 'multicast');
    assert.equal(report.level, 'blocker');
    assert.match(report.summary, /filtered: receiving multicast from 0 of 2 peers; 0 of 2 receive/);
    await bed.lan.passMulticast();
  });

  test('reports no blockers when every member is reachable in both directions', async () => {
    await untilAllDiscovered([nas, pi, box]);
    const report = await until('the report is healthy', async () => {
      const found = await runDoctor(pi);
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

  test('runs a task with an input, and names what prevents that', async () => {
    await nas.expect('run', '--on', 'pi', '--input', program, '--', 'cat', 'muster');
    assert.equal(finding(await runDoctor(pi), 'tasks').level, 'ok');
    const sh = (script: string) =>
      pi.machine.expect('sh', '-ec', script, join(pi.home, 'attempts/active'));
    const cause = async () => (await blocker(pi, 'tasks', /fails/)).details.join();
    await sh('chmod 710 "$0"');
    assert.match(await cause(), /chmod 711 \S+active/);
    await sh('chmod 711 "$0"; mount --bind -o noexec "$0" "$0"');
    assert.match(await cause(), /without noexec/);
    await sh('umount -l "$0"');
  });

  test('a filtered gateway port is reported before any service uses it', async (t) => {
    const rule = 'type filter hook output priority 0; tcp dport { 443, 8443 } drop;';
    await pi.machine.expect('nft', `table inet gateway { chain out { ${rule} }; }`);
    t.after(() => pi.machine.expect('nft', 'delete table inet gateway'));
    const { stdout } = await pi.muster(['doctor'], { env: noTimeServers });
    assert.match(stdout, /gateway port failed[^]*allow inbound 443\/tcp on nas/);
  });

  test('reports one-way connectivity from both ends', async () => {
    await bed.lan.dropOneWay(box.machine, pi.machine);
    await blocker(
      pi,
      'peer:box',
      /receives packets from this node, but its replies are lost \(one way\)/,
    );
    await blocker(box, 'peer:pi', /reaches this node, but packets sent to it are lost/);
    assert.equal(finding(await runDoctor(pi), 'peer:nas').level, 'ok');
    await bed.lan.healOneWay(box.machine, pi.machine);
  });

  test('reports a path MTU that is too small', async () => {
    await bed.lan.limitFrames(box.machine, 1000);
    await blocker(pi, 'peer:box', /large ones are lost: the path MTU/);
    await bed.lan.limitFrames(box.machine, 1500);
  });

  test('reports a local firewall that blocks the gossip port', async () => {
    const rules = `table inet wall { chain in { type filter hook input priority 0; policy drop;
      iif lo accept; udp dport 7946 drop; ct state established,related accept; }; }`;
    const set = await pi.machine.execute('nft', ['-f', '-'], { stdin: rules });
    assert.equal(set.exitCode, 0, set.stderr);
    await blocker(pi, 'peer:nas', /do not reach the local gossip port/);
    assert.match(finding(await runDoctor(pi), 'firewall').summary, /inet wall in/);
    await pi.machine.expect('nft', 'delete', 'table', 'inet', 'wall');
  });

  test('reports a peer whose firewall drops UDP', async () => {
    const rules = `table inet wall { chain in { type filter hook input priority 0; policy accept;
      udp dport 7946 drop; }; }`;
    const set = await box.machine.execute('nft', ['-f', '-'], { stdin: rules });
    assert.equal(set.exitCode, 0, set.stderr);
    await blocker(pi, 'peer:box', /is reachable over TCP, but does not respond over UDP/);
    await box.machine.expect('nft', 'delete', 'table', 'inet', 'wall');
  });

  test('reports a clock at which the certificate is not valid', async () => {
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

  test('runs its own probes and exits when the daemon is down', async () => {
    await pi.stop();
    const report = await runDoctor(pi);
    assert.equal(finding(report, 'daemon').level, 'warning');
    assert.equal(finding(report, 'multicast').level, 'ok', JSON.stringify(report, null, 1));
    assert.equal(finding(report, 'peer:nas').level, 'ok', JSON.stringify(report, null, 1));
    assert.equal(finding(report, 'peer:box').level, 'ok');
    await pi.up();
  });

  test('discovers the cluster from a new machine, and reports an unreachable bind address', async () => {
    const lone = await bed.node('lone');
    const found = finding(await runDoctor(lone), 'clusters');
    assert.match(found.summary, /^clusters discovered: home at 10\.77\.0\.\d:7443$/);
    await lone.machine.expect('ip', 'link', 'add', 'docker0', 'type', 'bridge');
    await lone.machine.expect('ip', 'address', 'add', '172.17.0.1/16', 'dev', 'docker0');
    await lone.machine.expect('ip', 'link', 'set', 'docker0', 'up');
    await lone.up({ args: ['--bind', '172.17.0.1', '--gossip-encryption', 'off'] });
    assert.match(
      finding(await runDoctor(lone), 'gossip').summary,
      /runs with different gossip settings/,
    );
    await blocker(
      lone,
      'interfaces',
      /advertises 172\.17\.0\.1.* cannot reach: the address is on docker0/,
    );
    await lone.stop();
  });

  test('finds no multicast problem right after a join, whose hints fit a user without a login', async () => {
    const fresh = await bed.node('fresh');
    const { code } = await (await nas.client()).request('POST /join/codes');
    const welcome = await fresh.expect('join', code, '--detach');
    assert.match(welcome, /muster login/);
    assert.doesNotMatch(welcome, /muster (run|status)/);
    const report = await runDoctor(fresh);
    assert.equal(finding(report, 'multicast').level, 'ok', JSON.stringify(report, null, 1));
    assert.match(finding(report, 'multicast').summary, /receiving multicast from [1-9]/);
    await fresh.powerOff();
  });

  test('tries the sandbox of backups, and does not take a slow node for a dead one', async (t) => {
    const report = await runDoctor(box);
    for (const check of ['volume backups', 'replication'])
      assert.equal(finding(report, check).level, 'ok', JSON.stringify(finding(report, check)));
    // The result depends on the host's kernel. tests/guest has one with NFS.
    assert.match(JSON.stringify(finding(report, 'served shares')), /NFS/);
    await box.pause();
    t.after(() => box.resume());
    const slow = await runDoctor(box);
    assert.match(finding(slow, 'daemon').summary, /running but has not responded/);
    assert.ok(slow.healthy, JSON.stringify(slow));
  });

  test('reports a second machine with the same identity', async () => {
    const twin = await bed.node('twin');
    await box.stop();
    await copyHome(box, twin);
    await box.up();
    await twin.up({ args: ['--moved'] });
    await until('the duplicate is detected', async () => {
      const { findings } = await runDoctor(box);
      return findings.some(({ check, level }) => check === 'duplicate' && level === 'blocker');
    });
    await twin.stop();
  });
});
