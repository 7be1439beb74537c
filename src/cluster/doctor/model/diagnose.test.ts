import assert from 'node:assert/strict';
import { test } from 'node:test';
import { diagnose, type Finding } from './diagnose.ts';
import type { Facts, MachineFacts, PeerFacts } from './facts.ts';

const day = 24 * 3_600_000;
const now = Date.parse('2026-11-21T00:00:00Z');

const peer: PeerFacts = {
  name: 'nas',
  host: '10.0.0.2',
  status: 'alive',
  heard: 'multicast',
  hearsUs: 'multicast',
  answers: 'directly',
  answersLarge: true,
  reachesUs: true,
  servers: { gossip: { port: 7946, problem: null, clockAheadMs: null } },
};

const well: Facts = {
  machine: {
    system: 'linux 6.1 x64',
    runtimeVersion: '1.5.0',
    isRoot: true,
    home: '/var/lib/muster',
    homeProblem: null,
    diskFreeBytes: 2 ** 40,
    programs: { bwrap: true },
    engine: 'docker',
    engineProblem: null,
    sandboxProblem: null,
    sandboxSettings: [],
    hasCgroups: true,
    gpuDriver: null,
    gpuProblems: [],
    hasNvidiaCard: false,
    installCommand: 'dnf install',
    hostSignin: null,
    daemonRuns: true,
    identityProblem: null,
    takenPorts: [],
    refusingChains: [],
  },
  clock: {
    now,
    answers: [{ server: 'time', offsetMs: 3, roundTripMs: 20 }],
    silent: [],
    certificate: { notBefore: now - day, notAfter: now + 80 * day },
  },
  network: {
    interfaces: [{ name: 'eth0', addresses: ['10.0.0.1'], used: true, reason: null }],
    advertised: '10.0.0.1',
    advertisedProblem: null,
    isContainerNetwork: false,
    beaconsOn: true,
    clusters: null,
    duplicateAt: null,
    ownAnswers: true,
    peers: [peer],
  },
};

/** What is found about one thing when some facts are others. */
function found(
  check: string,
  changed: {
    machine?: Partial<Facts['machine']>;
    clock?: Partial<Facts['clock']>;
    network?: Partial<Facts['network']>;
    peer?: Partial<PeerFacts>;
  },
): Finding {
  const { findings } = diagnose({
    machine: { ...well.machine, ...changed.machine },
    clock: { ...well.clock, ...changed.clock },
    network: { ...well.network, peers: [{ ...peer, ...changed.peer }], ...changed.network },
  });
  const finding = findings.find((each) => each.check === check);
  assert.ok(finding, `nothing is said about ${check}`);
  if (finding.level === 'blocker') assert.notEqual(finding.suggestion, null, finding.summary);
  return finding;
}

const verdict = ({ level, summary }: Finding) => `${level}: ${summary}`;

test('where all is well nothing is found', () => {
  const { healthy, findings } = diagnose(well);
  assert.ok(healthy);
  assert.deepEqual([...new Set(findings.map(({ level }) => level))], ['ok']);
});

test('a blocker makes the report unhealthy, a warning does not', () => {
  const warned = { ...well, machine: { ...well.machine, daemonRuns: false } };
  assert.ok(diagnose(warned).healthy);
  const blocked = { ...well, machine: { ...well.machine, takenPorts: ['https 7443'] } };
  assert.ok(!diagnose(blocked).healthy);
});

test('an identity that is damaged blocks; one that belongs to another user hides the daemon', () => {
  const identityProblem = { message: 'damaged', details: '', suggestion: 'x', isForbidden: false };
  assert.equal(found('identity', { machine: { identityProblem } }).level, 'blocker');
  const machine = { ...well.machine, identityProblem: { ...identityProblem, isForbidden: true } };
  const network = { ...well.network, clusters: [] };
  const { findings } = diagnose({ ...well, machine: { ...machine, homeProblem: 'x' }, network });
  assert.ok(findings.every(({ check }) => !['daemon', 'disk', 'clusters'].includes(check)));
  assert.equal(findings.find(({ check }) => check === 'identity')?.level, 'warning');
});

test('the disk is judged by what is free', () => {
  const level = (diskFreeBytes: number) => found('disk', { machine: { diskFreeBytes } }).level;
  assert.deepEqual([2 ** 20, 2 ** 28, 2 ** 31].map(level), ['blocker', 'warning', 'ok']);
});

test('the sandbox needs bubblewrap, and must work', () => {
  assert.equal(found('isolation', { machine: { programs: { sh: false } } }).level, 'blocker');
  assert.match(found('isolation', { machine: { programs: {} } }).suggestion ?? '', /dnf install b/);
  const { level, details } = found('isolation', { machine: { sandboxProblem: 'no namespaces' } });
  assert.equal(level, 'warning');
  assert.deepEqual(details, ['no namespaces']);
});

test('it says whether services listen in the network of the machine', () => {
  const details = (machine: Partial<MachineFacts>) =>
    found('isolation', { machine }).details.join();
  const programs = { bwrap: true };
  assert.match(details({ isRoot: false, programs }), /as Muster does not run as root/);
  assert.match(details({ isRoot: true, programs }), /with --network .*: dnf install slirp4netns/);
  const all = { ...programs, slirp4netns: true };
  assert.match(details({ isRoot: true, programs: all }), /a network of its own/);
});

test('a GPU that cannot be used is named, and what to do depends on why', () => {
  const mismatch = 'GPU 0 (GPU): Failed to initialize NVML: Driver/library version mismatch';
  const { level, summary, suggestion } = found('gpu', { machine: { gpuProblems: [mismatch] } });
  assert.deepEqual([level, summary], ['warning', mismatch]);
  assert.match(suggestion ?? '', /was updated while it ran: restart/);
  const two = found('gpu', { machine: { gpuProblems: ['GPU 0: a', 'GPU 1: b'] } });
  assert.deepEqual([two.summary, two.details.length], ['2 GPUs cannot be used', 2]);
  assert.equal(found('gpu', { machine: { gpuDriver: '610.57' } }).summary, 'GPU driver 610.57');
});

test('a kernel that forbids sandboxes is told of with the command that allows them', () => {
  const sandboxSettings = ['user.max_user_namespaces=15000'];
  const machine = { sandboxProblem: 'No permissions', sandboxSettings };
  const todo = 'allow user namespaces: sysctl -w user.max_user_namespaces=15000';
  assert.equal(found('isolation', { machine }).suggestion, todo);
});

test('a card without a driver is told what brings it back', () => {
  const card = { hasNvidiaCard: true };
  assert.match(verdict(found('gpu', { machine: card })), /warning: .*no driver/);
});

test('what containers need and is missing is a note, with what brings it', () => {
  const none = found('containers', { machine: { engine: null } });
  assert.deepEqual([none.level, /dnf install podman/.test(none.suggestion ?? '')], ['note', true]);
  const machine = { hasNvidiaCard: true };
  assert.match(verdict(found('containers', { machine })), /note: docker cannot give GPUs/);
  const silent = { engine: null, engineProblem: 'Is the docker daemon running?' };
  const { level, details } = found('containers', { machine: silent });
  assert.deepEqual([level, details], ['note', ['Is the docker daemon running?']]);
});

test('the clock is judged by the server whose answer was quickest', () => {
  const clock = {
    answers: [
      { server: 'far', offsetMs: 99_000, roundTripMs: 900 },
      { server: 'near', offsetMs: -2000, roundTripMs: 10 },
    ],
  };
  assert.match(verdict(found('clock', { clock })), /^warning: .* 2s ahead of near$/);
  const wrong = { answers: [{ server: 'near', offsetMs: day, roundTripMs: 10 }] };
  assert.equal(found('clock', { clock: wrong }).level, 'blocker');
  assert.equal(found('clock', { clock: { answers: [], silent: ['x'] } }).level, 'note');
  assert.equal(found('clock', { clock: { answers: [] } }).level, 'ok');
});

test('a name in the network for which the CA may not vouch is told', () => {
  const { level, summary, suggestion } = found('certificate', {
    clock: { forbiddenName: 'nas.corp.internal' },
  });
  assert.equal(level, 'note');
  assert.match(
    `${summary}. ${suggestion}`,
    /nas\.corp\.internal: .* may not vouch .* muster ca regen/,
  );
});

test('a certificate that is not valid is told from a clock that is wrong', () => {
  const early = { certificate: { notBefore: now + day, notAfter: now + 90 * day } };
  const over = { certificate: { notBefore: now - 90 * day, notAfter: now - day } };
  const timeServer = (offsetMs: number) => ({
    answers: [{ server: 'x', offsetMs, roundTripMs: 1 }],
  });
  const told = (clock: Partial<Facts['clock']>) => {
    const { summary, suggestion } = found('certificate', { clock });
    return `${summary}. ${suggestion}`;
  };
  assert.match(told(early), /not valid yet: a clock was ahead when it was made\. start the node/);
  assert.match(
    told({ ...early, ...timeServer(30 * day) }),
    /this machine is behind\. set the clock/,
  );
  assert.match(told({ ...early, answers: [] }), /is behind, or one was ahead .*\. set the clock/);
  assert.match(told(over), /has expired\. start the node: it gets another/);
  assert.match(
    told({ ...over, ...timeServer(-30 * day) }),
    /this machine is ahead\. set the clock/,
  );
});

test('multicast is filtered, goes one way, or misses some', () => {
  const level = (heard: PeerFacts['heard'], hearsUs: PeerFacts['hearsUs']) =>
    verdict(found('multicast', { peer: { heard, hearsUs } }));
  assert.match(level('unicast', 'unicast'), /^blocker: multicast is filtered/);
  assert.match(level('none', null), /^blocker: multicast is filtered/);
  assert.match(level('multicast', 'none'), /^blocker: .* one way, nothing of ours arrives/);
  assert.match(level('unicast', 'multicast'), /^blocker: .* one way, nothing comes in/);
  assert.match(level('multicast', null), /^ok: /);
  const some = [peer, { ...peer, name: 'pi', heard: 'unicast' as const }];
  assert.equal(found('multicast', { network: { peers: some } }).level, 'warning');
  assert.equal(found('multicast', { peer: { answers: 'no', heard: 'none' } }).level, 'ok');
});

test('accounts of the machine that cannot sign in are told why', () => {
  const pam = (changed: object, isRoot = true) => {
    const good = { service: 'login', hasService: true, problem: null, isAnybodyListed: true };
    const facts = { ...good, ...changed };
    return verdict(found('pam', { machine: { hostSignin: facts, isRoot } }));
  };
  assert.match(pam({}), /^ok: .* PAM service login/);
  assert.match(
    pam({ problem: 'the library libpam.so.0 cannot be used' }),
    /^warning: .* PAM cannot be used/,
  );
  assert.match(pam({ hasService: false }), /^warning: there is no PAM service login/);
  assert.match(pam({ isAnybodyListed: false }), /^warning: no account .* may sign in/);
  assert.match(pam({}, false), /^warning: only root/);
});

test('a machine that is in no cluster is told which ones it hears', () => {
  const level = (clusters: readonly string[]) => found('clusters', { network: { clusters } }).level;
  assert.deepEqual([level(['home at 10.0.0.2:7443']), level([])], ['ok', 'warning']);
});

test('when our own node does not understand the doctor, nobody is accused', () => {
  const mute = { ...peer, answers: 'no', answersLarge: false, reachesUs: null } as const;
  const changed = { network: { ownAnswers: false, peers: [mute] } };
  assert.equal(found('gossip', changed).level, 'warning');
  assert.equal(found('peer:nas', changed).level, 'ok');
});

test('an address that others cannot reach is named with a better one', () => {
  const network = { advertised: '172.17.0.1', advertisedProblem: 'it is on docker0' };
  const { level, suggestion } = found('interfaces', { network });
  assert.equal(level, 'blocker');
  assert.match(suggestion ?? '', /--bind 10\.0\.0\.1/);
  assert.equal(found('interfaces', { network: { advertised: '127.0.0.1' } }).level, 'note');
});

test('a container on a network of its engine is told to take that of its machine', () => {
  const network = { advertised: '172.17.0.2', isContainerNetwork: true };
  const { level, suggestion } = found('interfaces', { network });
  assert.equal(level, 'warning');
  assert.match(suggestion ?? '', /network_mode: host/);
});

test('the first thing that is wrong with a peer explains it', () => {
  const of = (changed: Partial<PeerFacts>) => verdict(found('peer:nas', { peer: changed }));
  const closed = { gossip: { port: 7946, problem: 'no answer', clockAheadMs: null } };
  const deaf = { answers: 'no', answersLarge: false, reachesUs: null, heard: 'none' } as const;
  const silent = { ...deaf, servers: closed };
  assert.match(of({ answers: 'relayed' }), /^blocker: .* hears this node, but .* \(one way\)/);
  assert.match(of({ ...silent, heard: 'multicast' }), /^blocker: .* is heard here, but .*one way/);
  assert.match(of(silent), /^blocker: .* cannot be reached/);
  assert.match(of({ ...silent, status: 'failed' }), /^warning: .* is failed/);
  const tcp = { gossip: { port: 7946, problem: null, clockAheadMs: null } };
  assert.match(of({ ...silent, servers: tcp }), /^blocker: .* by TCP, but .* no datagram/);
  assert.match(of({ answersLarge: false }), /^blocker: .* MTU/);
  assert.match(of({ reachesUs: false }), /^blocker: .* does not reach the gossip port here/);
  const shut = { https: { port: 7443, problem: 'no answer', clockAheadMs: null } };
  assert.match(of({ servers: shut }), /^blocker: .* https door does not open: no answer/);
  const early = { https: { port: 7443, problem: null, clockAheadMs: -day } };
  assert.match(of({ servers: early }), /^blocker: the clock of nas .* behind ours/);
  assert.match(of({ reachesUs: null }), /^ok: .* not tested/);
});
