/** Tests the findings that `diagnose` derives from machine, clock and network facts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { PeerFacts } from '../../../cluster/membership/gossip/model/doctor-query.ts';
import type { SelfTest } from '../../../domain/runtimes/self-test.ts';
import { diagnose } from './diagnose.ts';
import type { Facts, MachineFacts } from './facts.ts';
import type { Finding } from './finding.ts';

const day = 24 * 3_600_000;
const now = Date.parse('2026-11-21T00:00:00Z');

const peer: PeerFacts = {
  name: 'nas',
  host: '10.0.0.2',
  status: 'alive',
  inboundBeacons: 'multicast',
  outboundBeacons: 'multicast',
  probeResponse: 'directly',
  respondsToLargeProbe: true,
  canReachLocalPort: true,
  servers: { gossip: { port: 7946, problem: null, clockAheadMs: null } },
};

const passed: SelfTest = {
  isolation_levels: ['none', 'limits', 'sandbox', 'container', 'microvm'],
  has_own_uids: true,
  limits: 'cgroup-v2',
  network_features: ['outbound', 'ports', 'projects'],
  oci_features: ['container'],
  notes: [],
};

const healthyFacts: Facts = {
  selfTest: passed,
  inboundPorts: [],
  machine: {
    system: 'linux 6.1 x64',
    runtimeVersion: '1.5.0',
    isRoot: true,
    home: '/var/lib/muster',
    homeProblem: null,
    diskFreeBytes: 2 ** 40,
    programs: { unshare: true },
    canOpenTun: true,
    microvm: { kernel: '/boot/vmlinuz-6.1.0', hasKvm: true },
    sandboxSettings: [],
    hasTaskUids: true,
    gpuDriver: null,
    gpuProblems: [],
    hasNvidiaCard: false,
    hasApt: true,
    hostSignin: null,
    isDaemonRunning: true,
    identityProblem: null,
    takenPorts: [],
    defaultDropChains: [],
  },
  clock: {
    now,
    responses: [{ server: 'time', offsetMs: 3, roundTripMs: 20 }],
    unresponsiveServers: [],
    certificate: { notBefore: now - day, notAfter: now + 80 * day },
  },
  network: {
    interfaces: [{ name: 'eth0', addresses: ['10.0.0.1'], used: true, reason: null }],
    advertised: '10.0.0.1',
    advertisedProblem: null,
    isContainerNetwork: false,
    areBeaconsEnabled: true,
    clusters: null,
    duplicateAddress: null,
    localDaemonResponds: true,
    peers: [peer],
  },
};

/** Returns the finding for `check` after applying overrides to the healthy facts. */
function findingFor(
  check: string,
  changed: {
    machine?: Partial<Facts['machine']>;
    selfTest?: Partial<SelfTest>;
    clock?: Partial<Facts['clock']>;
    network?: Partial<Facts['network']>;
    peer?: Partial<PeerFacts>;
  },
): Finding {
  const { findings } = diagnose({
    ...healthyFacts,
    selfTest: { ...passed, ...changed.selfTest },
    machine: { ...healthyFacts.machine, ...changed.machine },
    clock: { ...healthyFacts.clock, ...changed.clock },
    network: { ...healthyFacts.network, peers: [{ ...peer, ...changed.peer }], ...changed.network },
  });
  const finding = findings.find((each) => each.check === check);
  assert.ok(finding, `no finding for ${check}`);
  if (finding.level === 'blocker') assert.notEqual(finding.suggestion, null, finding.summary);
  return finding;
}

const verdict = ({ level, summary }: Finding) => `${level}: ${summary}`;

test('a healthy machine has only ok findings', () => {
  const { healthy, findings } = diagnose(healthyFacts);
  assert.ok(healthy);
  assert.deepEqual([...new Set(findings.map(({ level }) => level))], ['ok']);
});

test('a blocker makes the report unhealthy, a warning does not', () => {
  const warned = { ...healthyFacts, machine: { ...healthyFacts.machine, isDaemonRunning: false } };
  assert.ok(diagnose(warned).healthy);
  const blocked = {
    ...healthyFacts,
    machine: { ...healthyFacts.machine, takenPorts: ['https 7443'] },
  };
  assert.ok(!diagnose(blocked).healthy);
});

test('a damaged identity is a blocker; an identity owned by another user skips the daemon checks', () => {
  const identityProblem = { message: 'damaged', details: '', suggestion: 'x', isForbidden: false };
  assert.equal(findingFor('identity', { machine: { identityProblem } }).level, 'blocker');
  const machine = {
    ...healthyFacts.machine,
    identityProblem: { ...identityProblem, isForbidden: true },
  };
  const network = { ...healthyFacts.network, clusters: [] };
  const { findings } = diagnose({
    ...healthyFacts,
    machine: { ...machine, homeProblem: 'x' },
    network,
  });
  assert.ok(findings.every(({ check }) => !['daemon', 'disk', 'clusters'].includes(check)));
  assert.equal(findings.find(({ check }) => check === 'identity')?.level, 'warning');
});

test('the disk level depends on free space', () => {
  const level = (diskFreeBytes: number) => findingFor('disk', { machine: { diskFreeBytes } }).level;
  assert.deepEqual([2 ** 20, 2 ** 28, 2 ** 31].map(level), ['blocker', 'warning', 'ok']);
});

test('a feature that fails its self-test is reported with the reason and a remedy', () => {
  const noSandbox = {
    isolation_levels: ['none'],
    limitations: [{ topic: 'sandbox', reason: 'no namespaces' }],
  };
  const noEngine = { isolation_levels: ['none', 'sandbox'] };
  const cases: [string, Partial<SelfTest>, Partial<MachineFacts>, RegExp][] = [
    ['isolation', noSandbox, {}, /warning.*no namespaces.*muster setup/],
    ['isolation', noSandbox, { sandboxSettings: ['a=1'] }, /add a=1 to .etc.sysctl.d/],
    ['isolation', { isolation_levels: [] }, { hasTaskUids: false }, /blocker.*ordinary user/],
    ['limits', { limits: 'rlimit' }, {}, /note.*cgroup_enable=memory/],
    ['confinement', {}, { programs: {} }, /warning.*unshare is missing/],
    ['task network', { network_features: [] }, { canOpenTun: false }, /warning.*modprobe tun/],
    ['task network', { network_features: ['outbound'] }, {}, /with ports use the host network/],
    [
      'projects',
      { network_features: [], limitations: [{ topic: 'project networks', reason: 'no nft' }] },
      {},
      /no nft/,
    ],
    ['containers', noSandbox, {}, /images cannot run/],
    ['containers', noEngine, {}, /"ok".*in runc containers/],
    [
      'containers',
      { ...noEngine, limitations: [{ topic: 'container', reason: 'podman: x' }] },
      {},
      /podman: x.*repair/,
    ],
    [
      'replication',
      { storage: [{ feature: 'replication', problems: ['denied'] }] },
      {},
      /cannot work.*denied.*muster setup/,
    ],
    [
      'microvm',
      { ...noEngine, limitations: [{ topic: 'microvm', reason: 'no boot' }] },
      {},
      /note.*no boot/,
    ],
  ];
  for (const [check, selfTest, machine, expected] of cases)
    assert.match(JSON.stringify(findingFor(check, { selfTest, machine })), expected);
});

test('a CA that expires within half a year gets a warning', () => {
  const findingIn = (days: number) => {
    const caEndsAt = healthyFacts.clock.now + days * 86_400_000;
    const { findings } = diagnose({ ...healthyFacts, clock: { ...healthyFacts.clock, caEndsAt } });
    return findings.find(({ check }) => check === 'ca');
  };
  assert.equal(findingIn(181), undefined);
  assert.match(findingIn(179)?.suggestion ?? '', /muster ca regen/);
});

test('a slow node is reported as running, and not as a second machine with its identity', () => {
  const { healthy, findings } = diagnose({
    ...healthyFacts,
    machine: { ...healthyFacts.machine, isDaemonSlow: true },
    network: { ...healthyFacts.network, duplicateAddress: '10.0.0.1' },
  });
  assert.ok(healthy);
  assert.match(JSON.stringify(findings), /running but has not responded/);
});

test('a firewall that the setup has opened needs attention on a new network, or if rules are missing', () => {
  const consent = {
    home: '',
    firewall: 'ufw',
    networks: [{ subnet: '10.0.0.0/24' }],
    ports: [],
  } as const;
  const findingWith = (newSubnets: string[], missingRules: string[] | null) =>
    findingFor('firewall', {
      machine: {
        defaultDropChains: ['input'],
        firewallConsent: { ...consent, newSubnets, missingRules },
      },
    });
  assert.equal(findingWith([], []).level, 'ok');
  assert.equal(findingWith(['10.0.1.0/24'], []).level, 'note');
  assert.equal(findingWith([], ['7443/tcp from 10.0.0.0/24']).level, 'warning');
  assert.match(findingWith([], null).summary, /could not be read/);
});

test('an unusable GPU is named, and the suggestion depends on the cause', () => {
  const mismatch = 'GPU 0 (GPU): Failed to initialize NVML: Driver/library version mismatch';
  const { level, summary, suggestion } = findingFor('gpu', {
    machine: { gpuProblems: [mismatch] },
  });
  assert.deepEqual([level, summary], ['warning', mismatch]);
  assert.match(suggestion ?? '', /was updated while loaded: restart/);
  const two = findingFor('gpu', { machine: { gpuProblems: ['GPU 0: a', 'GPU 1: b'] } });
  assert.deepEqual([two.summary, two.details.length], ['2 GPUs cannot be used', 2]);
  assert.equal(
    findingFor('gpu', { machine: { gpuDriver: '610.57' } }).summary,
    'GPU driver 610.57',
  );
});

test('warns about a GPU without a driver', () => {
  const card = { hasNvidiaCard: true };
  assert.match(verdict(findingFor('gpu', { machine: card })), /warning: .*no driver/);
});

test('the microVM check names the missing packages', () => {
  const microvm = { problem: 'QEMU is not installed', packages: ['qemu-system-x86'] };
  assert.equal(
    verdict(findingFor('microvm', { machine: { microvm } })),
    'ok: microVMs are not available; to enable them: apt-get install qemu-system-x86',
  );
});

test('the clock check uses the NTP server with the shortest round trip', () => {
  const clock = {
    responses: [
      { server: 'far', offsetMs: 99_000, roundTripMs: 900 },
      { server: 'near', offsetMs: -2000, roundTripMs: 10 },
    ],
  };
  assert.match(verdict(findingFor('clock', { clock })), /^warning: .* 2s ahead of near$/);
  const wrong = { responses: [{ server: 'near', offsetMs: day, roundTripMs: 10 }] };
  assert.equal(findingFor('clock', { clock: wrong }).level, 'blocker');
  assert.equal(
    findingFor('clock', { clock: { responses: [], unresponsiveServers: ['x'] } }).level,
    'note',
  );
  assert.equal(findingFor('clock', { clock: { responses: [] } }).level, 'ok');
});

test('reports a DNS name that the CA name constraints exclude', () => {
  const { level, summary, suggestion } = findingFor('certificate', {
    clock: { forbiddenName: 'nas.corp.internal' },
  });
  assert.equal(level, 'note');
  assert.match(
    `${summary}. ${suggestion}`,
    /nas\.corp\.internal: .* name constraints .* muster ca regen/,
  );
});

test('distinguishes an invalid certificate from a wrong clock', () => {
  const early = { certificate: { notBefore: now + day, notAfter: now + 90 * day } };
  const over = { certificate: { notBefore: now - 90 * day, notAfter: now - day } };
  const timeServer = (offsetMs: number) => ({
    responses: [{ server: 'x', offsetMs, roundTripMs: 1 }],
  });
  const describeFinding = (clock: Partial<Facts['clock']>) => {
    const { summary, suggestion } = findingFor('certificate', { clock });
    return `${summary}. ${suggestion}`;
  };
  assert.match(
    describeFinding(early),
    /not valid yet: the issuer clock was ahead\. start the node/,
  );
  assert.match(
    describeFinding({ ...early, ...timeServer(30 * day) }),
    /local clock is behind\. set the clock/,
  );
  assert.match(
    describeFinding({ ...early, responses: [] }),
    /is behind, or the issuer clock was ahead\. set the clock/,
  );
  assert.match(describeFinding(over), /has expired\. start the node: it renews the certificate/);
  assert.match(
    describeFinding({ ...over, ...timeServer(-30 * day) }),
    /local clock is ahead\. set the clock/,
  );
});

test('detects filtered, one-way and partial multicast', () => {
  const level = (
    inboundBeacons: PeerFacts['inboundBeacons'],
    outboundBeacons: PeerFacts['outboundBeacons'],
  ) => verdict(findingFor('multicast', { peer: { inboundBeacons, outboundBeacons } }));
  assert.match(level('unicast', 'unicast'), /^blocker: multicast is filtered/);
  assert.match(level('none', null), /^blocker: multicast is filtered/);
  assert.match(level('multicast', 'none'), /^blocker: .* one way, outbound is blocked/);
  assert.match(level('unicast', 'multicast'), /^blocker: .* one way, inbound is blocked/);
  assert.match(level('multicast', null), /^ok: /);
  const some = [peer, { ...peer, name: 'pi', inboundBeacons: 'unicast' as const }];
  assert.equal(findingFor('multicast', { network: { peers: some } }).level, 'warning');
  assert.equal(
    findingFor('multicast', { peer: { probeResponse: 'no', inboundBeacons: 'none' } }).level,
    'ok',
  );
});

test('explains why host accounts cannot sign in', () => {
  const pam = (changed: object, isNodeOfRoot = true) => {
    const good = { service: 'login', hasService: true, problem: null, hasAllowedAccounts: true };
    const facts = { ...good, isNodeOfRoot, ...changed };
    return verdict(findingFor('pam', { machine: { hostSignin: facts, isRoot: false } }));
  };
  assert.match(pam({}), /^ok: .* PAM service login/);
  assert.match(
    pam({ problem: 'the library libpam.so.0 cannot be used' }),
    /^warning: .* PAM cannot be used/,
  );
  assert.match(pam({ hasService: false }), /^warning: PAM service login does not exist/);
  assert.match(
    pam({ hasAllowedAccounts: false }),
    /^ok: only the cluster’s creator and linked users/,
  );
  assert.match(pam({}, false), /^warning: only root/);
});

test('a machine outside any cluster warns if it discovers none', () => {
  const level = (clusters: readonly string[]) =>
    findingFor('clusters', { network: { clusters } }).level;
  assert.deepEqual([level(['home at 10.0.0.2:7443']), level([])], ['ok', 'warning']);
});

test('peers are not reported as faulty when the local daemon ignores the probe', () => {
  const mute = {
    ...peer,
    probeResponse: 'no',
    respondsToLargeProbe: false,
    canReachLocalPort: null,
  } as const;
  const changed = { network: { localDaemonResponds: false, peers: [mute] } };
  assert.equal(findingFor('gossip', changed).level, 'warning');
  assert.equal(findingFor('peer:nas', changed).level, 'ok');
});

test('an unreachable advertised address is reported with an alternative', () => {
  const network = { advertised: '172.17.0.1', advertisedProblem: 'the address is on docker0' };
  const { level, suggestion } = findingFor('interfaces', { network });
  assert.equal(level, 'blocker');
  assert.match(suggestion ?? '', /--bind 10\.0\.0\.1/);
  assert.equal(findingFor('interfaces', { network: { advertised: '127.0.0.1' } }).level, 'note');
});

test('suggests the host network for a container on an engine network', () => {
  const network = { advertised: '172.17.0.2', isContainerNetwork: true };
  const { level, suggestion } = findingFor('interfaces', { network });
  assert.equal(level, 'warning');
  assert.match(suggestion ?? '', /network_mode: host/);
});

test('reports only the first problem with a peer', () => {
  const of = (changed: Partial<PeerFacts>) => verdict(findingFor('peer:nas', { peer: changed }));
  const closed = { gossip: { port: 7946, problem: 'no response', clockAheadMs: null } };
  const deaf = {
    probeResponse: 'no',
    respondsToLargeProbe: false,
    canReachLocalPort: null,
    inboundBeacons: 'none',
  } as const;
  const unreachable = { ...deaf, servers: closed };
  assert.match(
    of({ probeResponse: 'relayed' }),
    /^blocker: .* receives packets from this node, but .* \(one way\)/,
  );
  assert.match(
    of({ ...unreachable, inboundBeacons: 'multicast' }),
    /^blocker: .* reaches this node, but .*one way/,
  );
  assert.match(of(unreachable), /^blocker: .* cannot be reached/);
  assert.match(of({ ...unreachable, status: 'failed' }), /^warning: .*gossip status: failed/);
  const tcp = { gossip: { port: 7946, problem: null, clockAheadMs: null } };
  assert.match(of({ ...unreachable, servers: tcp }), /^blocker: .* over TCP, but .* over UDP/);
  assert.match(of({ respondsToLargeProbe: false }), /^blocker: .* MTU/);
  assert.match(of({ canReachLocalPort: false }), /^blocker: .* do not reach the local gossip port/);
  const shut = { https: { port: 7443, problem: 'no response', clockAheadMs: null } };
  assert.match(of({ servers: shut }), /^blocker: .* https port failed: no response/);
  const early = { https: { port: 7443, problem: null, clockAheadMs: -day } };
  assert.match(of({ servers: early }), /^blocker: the clock of nas .* behind the local clock/);
  assert.match(of({ canReachLocalPort: null }), /^ok: .* not tested/);
});

test('with several controllers, missing etcd is a blocker and an outage suggests a promotion', () => {
  const etcdProblem = { message: 'etcd is not installed', suggestion: 'apt install etcd-server' };
  const controllers = { etcdProblem, warnings: ['These settings differ'] };
  const { findings } = diagnose({ ...healthyFacts, controllers, outage: [] });
  const find = (name: string) => findings.find(({ check }) => check === name);
  assert.deepEqual(
    [find('etcd')?.level, find('etcd')?.suggestion],
    ['blocker', etcdProblem.suggestion],
  );
  assert.deepEqual(find('controllers')?.details, controllers.warnings);
  assert.match(find('controller')?.suggestion ?? '', /muster promote/);
});

test('Windows and macOS get none of the checks that apply only to Linux', () => {
  const machine = {
    ...healthyFacts.machine,
    portableSystem: 'windows',
    programs: {},
  } as const;
  const problems = (facts: Partial<Facts>) =>
    diagnose({ ...healthyFacts, machine, ...facts })
      .findings.filter(({ level }) => level !== 'ok')
      .map(({ check, level }) => `${check} ${level}`);
  assert.deepEqual(problems({ outbound: 'setting' }), ['isolation note']);
  assert.deepEqual(problems({}), ['isolation note', 'clusters warning']);
});

test('without NTP, a clock that the other nodes contradict is reported as the cause', () => {
  const https = { port: 7443, problem: 'certificate verification failed', clockAheadMs: 3 * day };
  const ahead = { ...peer, servers: { https } };
  const clock = { now: now - 3 * day, responses: [] };
  const facts = { clock, network: { peers: [ahead, ahead] } };
  assert.match(verdict(findingFor('clock', facts)), /^blocker: .* behind the other nodes/);
  assert.match(verdict(findingFor('certificate', facts)), /the local clock is behind$/);
  assert.match(verdict(findingFor('peer:nas', facts)), /ahead of the local clock/);
  assert.equal(findingFor('clock', { clock, network: { peers: [ahead] } }).level, 'ok');
});
