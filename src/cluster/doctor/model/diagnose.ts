import { formatDuration } from '../../../lib/duration.ts';
import { formatSize } from '../../../lib/size.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import { isValidAt } from '../../pki/model/certificates.ts';
import {
  type ClockFacts,
  type Facts,
  type HostSigninFacts,
  type IdentityProblem,
  type MachineFacts,
  type NetworkFacts,
  type PeerFacts,
  programNames,
} from './facts.ts';

/** What the facts mean, and what to do about it. */
export function diagnose({ machine, clock, network }: Facts): DoctorReport {
  const isForeign = machine.identityProblem?.isForbidden === true;
  const findings = [
    ...diagnoseMachine(machine),
    ...diagnoseClock(clock),
    ...diagnoseNetwork(network),
  ].filter(({ check }) => !isForeign || !ownersChecks.has(check));
  return { healthy: findings.every(({ level }) => level !== 'blocker'), findings };
}

/** What another user than that of the node would find wrong, whatever it is. */
const ownersChecks = new Set(['daemon', 'disk', 'clusters', 'multicast']);

/** Certificates are back-dated an hour; a clock that is this wrong makes trouble long before. */
const driftBlockerMs = 10 * 60_000;
const driftWarningMs = 1000;

/** Is the time right, and does our certificate hold at this time? */
function diagnoseClock(clock: ClockFacts): readonly Finding[] {
  return [driftFinding(clock), ...certificateFinding(clock)];
}

function driftFinding({ answers, silent }: ClockFacts): Finding {
  // The answer that travelled the shortest time is the most precise one.
  const best = answers.toSorted((a, b) => a.roundTripMs - b.roundTripMs)[0];
  if (best === undefined && silent.length === 0) {
    return ok('clock', 'the clock was compared with no time server: ntp.servers names none');
  }
  if (best === undefined) {
    return trouble('note', 'clock', 'no time server answers', 'set ntp.servers', silent);
  }
  const offMs = Math.abs(best.offsetMs);
  const way = best.offsetMs > 0 ? 'behind' : 'ahead';
  const details = answers.map(
    ({ server, offsetMs, roundTripMs }) =>
      `${server}: ${offsetMs.toFixed(1)} ms, round trip ${roundTripMs.toFixed(1)} ms`,
  );
  if (offMs < driftWarningMs) {
    return ok('clock', `the clock is ${offMs.toFixed(0)} ms ${way} of ${best.server}`, details);
  }
  const level = offMs >= driftBlockerMs ? 'blocker' : 'warning';
  const summary = `the clock is ${formatDuration(offMs)} ${way} of ${best.server}`;
  return trouble(level, 'clock', summary, 'switch time synchronisation on (NTP)', details);
}

function certificateFinding({
  now,
  certificate,
  answers,
  forbiddenName: name,
}: ClockFacts): readonly Finding[] {
  if (certificate === null) return [];
  const until = isoTime(certificate.notAfter);
  if (isValidAt(certificate, now)) {
    if (name === undefined)
      return [ok('certificate', `the certificate of this node is valid until ${until}`)];
    const summary = `browsers warn of https://${name}: the CA of this cluster may not vouch for that domain`;
    const regen =
      'muster ca regen makes one that may; nothing stops, and browsers have to learn it';
    return [trouble('note', 'certificate', summary, regen, [`it is valid until ${until}`])];
  }
  const isEarly = now < certificate.notBefore;
  const details = [
    `it is valid from ${isoTime(certificate.notBefore)} to ${until}`,
    `this machine believes it is ${isoTime(now)}`,
  ];
  const what = `the certificate of this node ${isEarly ? 'is not valid yet' : 'has expired'}`;
  const clockNow = `the clock of this machine is ${isEarly ? 'behind' : 'ahead'}`;
  const clockThen = isEarly ? ': a clock was ahead when it was made' : '';
  const [answer] = answers;
  if (answer === undefined) {
    const summary = isEarly
      ? `${what}: ${clockNow}, or one was ahead when it was made`
      : `${what}, or ${clockNow}`;
    return [
      trouble('blocker', 'certificate', summary, `${setClock}; if it is right, ${renew}`, details),
    ];
  }
  return isValidAt(certificate, now + answer.offsetMs)
    ? [trouble('blocker', 'certificate', `${what}: ${clockNow}`, setClock, details)]
    : [trouble('blocker', 'certificate', `${what}${clockThen}`, renew, details)];
}

const setClock = 'set the clock (date -u; NTP), then start the node again';
const renew = 'start the node: it gets another one as soon as it reaches a controller';

/** Below it nothing can be relied on; below the other it gets tight. */
const diskBlockerBytes = 64 << 20;
const diskWarningBytes = 1 << 30;

/** Is this machine fit to be a node? */
function diagnoseMachine(machine: MachineFacts): readonly Finding[] {
  return [
    ok('system', `${machine.system}, Bun ${machine.runtimeVersion}`),
    ...(machine.identityProblem === null ? [] : [identityFinding(machine.identityProblem)]),
    daemonFinding(machine),
    homeFinding(machine),
    isolationFinding(machine),
    ...gpuFindings(machine),
    containerFinding(machine),
    ...(machine.hostSignin === null ? [] : [signinFinding(machine.hostSignin, machine.isRoot)]),
    ...(machine.takenPorts.length === 0 ? [] : [portsFinding(machine)]),
    firewallFinding(machine),
  ];
}

function identityFinding({ message, details, suggestion, isForbidden }: IdentityProblem): Finding {
  if (!isForbidden) return trouble('blocker', 'identity', message, suggestion, [details]);
  const summary = 'the state of this node belongs to another user, so much of it cannot be seen';
  return trouble('warning', 'identity', summary, 'run the doctor as the user of the daemon');
}

function daemonFinding({ daemonRuns }: MachineFacts): Finding {
  if (daemonRuns) return ok('daemon', 'the node is running');
  return trouble('warning', 'daemon', 'the node is not running', 'start it: muster up');
}

function homeFinding({ home, homeProblem, diskFreeBytes }: MachineFacts): Finding {
  if (homeProblem !== null) {
    return trouble(
      'warning',
      'disk',
      `${home}: ${homeProblem}`,
      'check the path and its permissions',
    );
  }
  if (diskFreeBytes === null) return ok('disk', home);
  const free = `${formatSize(diskFreeBytes)} free at ${home}`;
  if (diskFreeBytes >= diskWarningBytes) return ok('disk', free);
  const level = diskFreeBytes < diskBlockerBytes ? 'blocker' : 'warning';
  return trouble(level, 'disk', `only ${free}`, 'free some space, or move MUSTER_HOME');
}

function isolationFinding(machine: MachineFacts): Finding {
  const { programs, sandboxProblem, hasCgroups, isRoot, installCommand } = machine;
  const missing = programNames.filter((name) => programs[name] === false);
  const details = missing.length === 0 ? [] : [`not installed: ${missing.join(', ')}`];
  const limits = hasCgroups
    ? 'control groups'
    : 'no control groups (memory is limited per process)';
  const uid = isRoot ? 'a user of its own per attempt' : 'tasks run as the user of the daemon';
  if (programs.sh === false) {
    const todo = 'give this system a shell as /bin/sh; busybox is enough';
    return trouble('blocker', 'isolation', 'no task can run here: there is no sh', todo, details);
  }
  if (programs.bwrap !== true) {
    const todo = `install it: ${installCommand} bubblewrap`;
    const summary = 'tasks cannot be sandboxed: bubblewrap is missing';
    return trouble('warning', 'isolation', summary, todo, details);
  }
  if (sandboxProblem !== null) {
    const { sandboxSettings: settings } = machine;
    const todo =
      settings.length > 0
        ? `allow user namespaces: ${isRoot ? '' : 'sudo '}sysctl -w ${settings.join(' ')}`
        : 'allow user namespaces; for a container its engine does, as deploy/compose.yaml shows';
    return trouble('warning', 'isolation', 'tasks cannot be sandboxed', todo, [
      sandboxProblem,
      ...details,
    ]);
  }
  return ok('isolation', `sandbox, ${limits}, ${uid}`, [...details, networkOfServices(machine)]);
}

/** Can a program that listens on all addresses be reached past the gateway? */
function networkOfServices({ programs, isRoot, installCommand }: MachineFacts): string {
  if (!isRoot)
    return 'services listen in the network of this machine, as Muster does not run as root';
  if (programs.slirp4netns === true) return 'each service has a network of its own';
  const todo = `${installCommand} slirp4netns`;
  return `services with --network listen in the network of this machine; to change that: ${todo}`;
}

function gpuFindings({ gpuDriver, gpuProblems, hasNvidiaCard }: MachineFacts): readonly Finding[] {
  const [first] = gpuProblems;
  if (first === undefined && gpuDriver === null && hasNvidiaCard) {
    const install = 'install the driver of NVIDIA that your system offers, and restart the machine';
    return [trouble('warning', 'gpu', 'the NVIDIA card has no driver, so it is not lent', install)];
  }
  if (first === undefined) return gpuDriver === null ? [] : [ok('gpu', `GPU driver ${gpuDriver}`)];
  const summary = gpuProblems.length === 1 ? first : `${gpuProblems.length} GPUs cannot be used`;
  const isMismatch = gpuProblems.some((problem) => /version mismatch/i.test(problem));
  const todo = isMismatch
    ? 'the driver was updated while it ran: restart the machine, or the container'
    : 'install the driver of the GPU, or restart the machine; a container must be given the GPU again';
  return [trouble('warning', 'gpu', summary, todo, gpuProblems.length === 1 ? [] : gpuProblems)];
}

/** What images run in. */
function containerFinding(machine: MachineFacts): Finding {
  const { engine, engineProblem, isRoot, programs, hasNvidiaCard, installCommand } = machine;
  if (!isRoot) return ok('containers', 'images run in sandboxes: containers take a node of root');
  if (engineProblem !== null) {
    const todo = 'start or repair it; Podman is found when Muster restarts, Docker by itself';
    const summary = 'the container engine does not answer, so images run in sandboxes';
    return trouble('note', 'containers', summary, todo, [engineProblem]);
  }
  if (engine === null) {
    const todo = `for containers: ${installCommand} podman; then restart Muster`;
    const summary = 'there is no container engine, so images run in sandboxes';
    return trouble('note', 'containers', summary, todo);
  }
  if (hasNvidiaCard && programs['nvidia-ctk'] !== true) {
    const todo = 'install the NVIDIA Container Toolkit (nvidia-container-toolkit)';
    return trouble('note', 'containers', `${engine} cannot give GPUs to containers`, todo);
  }
  return ok('containers', `images run in containers of ${engine}`);
}

function signinFinding(
  { service, hasService, problem, isAnybodyListed }: HostSigninFacts,
  isRoot: boolean,
): Finding {
  if (problem !== null) {
    const todo = 'install libpam (apt-get install libpam0g)';
    const summary = 'accounts of this machine cannot sign in: PAM cannot be used';
    return trouble('warning', 'pam', summary, todo, [problem]);
  }
  if (!hasService) {
    const todo = 'name a file of /etc/pam.d as pam.service in muster.toml, or write that file';
    return trouble('warning', 'pam', `there is no PAM service ${service}`, todo);
  }
  if (!isAnybodyListed) {
    const todo =
      'say who may: pam.admins, pam.operators, pam.submitters or pam.viewers in muster.toml';
    return trouble('warning', 'pam', 'no account of this machine may sign in', todo);
  }
  if (!isRoot) {
    const todo = 'run the daemon as root, or make users of the cluster: muster users create';
    const summary = 'only root may check the passwords of all accounts of this machine';
    return trouble('warning', 'pam', summary, todo);
  }
  return ok('pam', `accounts of this machine sign in by the PAM service ${service}`);
}

function portsFinding({ takenPorts }: MachineFacts): Finding {
  const summary = `ports are taken by other programs: ${takenPorts.join(', ')}`;
  return trouble('blocker', 'ports', summary, 'end that program, or choose other ports');
}

function firewallFinding({ refusingChains }: MachineFacts): Finding {
  if (refusingChains === null) {
    return ok('firewall', 'the packet filter cannot be read (it takes root, and nft)');
  }
  if (refusingChains.length === 0) return ok('firewall', 'nothing is refused on this machine');
  const summary = `a firewall refuses what it does not know: ${refusingChains.join(', ')}`;
  const todo = 'let in 7443/tcp, 7946/tcp+udp, 47100:47101/udp; on controllers 7947/tcp';
  return trouble('note', 'firewall', summary, todo);
}

/** Does this machine use the right network, and do the others hear it as it hears them? */
function diagnoseNetwork(network: NetworkFacts): readonly Finding[] {
  const { duplicateAt, peers, clusters } = network;
  return [
    interfaceFinding(network),
    ...(duplicateAt === null ? [] : [duplicateFinding(duplicateAt)]),
    clusters === null ? multicastFinding(network) : clusterFinding(clusters, network),
    ...(network.ownAnswers === false ? [strangeSettings()] : []),
    ...peers.map((peer) =>
      diagnosePeer(network.ownAnswers === false ? byServersAlone(peer) : peer),
    ),
  ];
}

function strangeSettings(): Finding {
  return trouble(
    'warning',
    'gossip',
    'the node here does not understand the doctor: it runs with other settings, so gossip is not examined',
    'put the flags of the daemon (--gossip-key, --no-gossip-encryption) into muster.toml or the environment',
  );
}

/** What its silence means is not known then. */
function byServersAlone(peer: PeerFacts): PeerFacts {
  return { ...peer, answers: 'directly', answersLarge: true, reachesUs: null };
}

function interfaceFinding(network: NetworkFacts): Finding {
  const { interfaces, advertised, advertisedProblem, isContainerNetwork } = network;
  const used = interfaces.filter((found) => found.used);
  const details = interfaces.map(
    ({ name, addresses, used: isUsed, reason }) =>
      `${name} ${addresses.join(' ')}: ${reason ?? (isUsed ? 'used' : 'not used')}`,
  );
  const names = used.map(({ name }) => name).join(', ');
  if (advertised === null) {
    if (used.length > 0) return ok('interfaces', `networks: ${names}`, details);
    const todo = 'connect this machine to a network';
    return trouble('warning', 'interfaces', 'no network for other machines', todo, details);
  }
  if (advertised.startsWith('127.') || advertised === '::1') {
    const summary = 'this node listens on the loopback alone: no other machine reaches it';
    return trouble('note', 'interfaces', summary, null, details);
  }
  if (isContainerNetwork) {
    const summary = `this container has a network of its own: other machines do not reach ${advertised}`;
    const todo =
      'give it the network of its machine: network_mode: host, or docker run --network host';
    return trouble('warning', 'interfaces', summary, todo, details);
  }
  if (advertisedProblem === null) {
    return ok('interfaces', `members reach this node at ${advertised}`, details);
  }
  const better = used.flatMap(({ addresses }) => addresses).find((a) => a !== advertised);
  const todo = `bind the node to the right address: muster up --bind ${better ?? 'ADDRESS'}`;
  const summary = `members know this node at ${advertised}, which they cannot reach: ${advertisedProblem}`;
  return trouble('blocker', 'interfaces', summary, todo, details);
}

function duplicateFinding(at: string): Finding {
  const summary = `another machine, ${at}, runs with the identity of this node`;
  const todo =
    'its data folder was copied: stop one of the two and start it with another MUSTER_HOME, ' +
    'or let it join anew: muster join --new-identity';
  return trouble('blocker', 'duplicate', summary, todo);
}

function clusterFinding(clusters: readonly string[], { beaconsOn }: NetworkFacts): Finding {
  if (!beaconsOn) return ok('clusters', 'this machine is in no cluster; beacons are switched off');
  if (clusters.length > 0) return ok('clusters', `clusters heard here: ${clusters.join(', ')}`);
  const summary = 'this machine is in no cluster, and hears none';
  const todo =
    'make one: muster up; or, where multicast does not get through, join by address: ' +
    'muster join ADDRESS, or by a code: muster join CODE';
  return trouble('warning', 'clusters', summary, todo);
}

function multicastFinding({ beaconsOn, peers }: NetworkFacts): Finding {
  if (!beaconsOn) return ok('multicast', 'beacons are switched off');
  const present = peers.filter(({ answers, heard }) => answers !== 'no' || heard !== 'none');
  const telling = present.filter(({ hearsUs }) => hearsUs !== null);
  if (present.length === 0) return ok('multicast', 'nobody is there to be heard');
  const there = present.filter(({ heard }) => heard === 'multicast').length;
  const back = telling.filter(({ hearsUs }) => hearsUs === 'multicast').length;
  const details = present.map(hearingText);
  const summary = `${there} of ${present.length} others are heard by multicast, ${back} of ${telling.length} hear this node`;
  const todo =
    'switch off multicast filtering, IGMP snooping or client isolation of the access point or ' +
    'switch, let UDP port 47100 through firewalls; machines still join by address: muster join ADDRESS';
  if (there === 0 && back === 0) {
    return trouble('blocker', 'multicast', `multicast is filtered: ${summary}`, todo, details);
  }
  if (telling.length > 0 && (there === 0 || back === 0)) {
    const direction = there === 0 ? 'nothing comes in' : 'nothing of ours arrives';
    const oneWay = `multicast goes one way, ${direction}: ${summary}`;
    return trouble('blocker', 'multicast', oneWay, todo, details);
  }
  if (there < present.length || back < telling.length) {
    return trouble('warning', 'multicast', summary, todo, details);
  }
  return ok('multicast', summary, details);
}

function hearingText({ name, heard, hearsUs }: PeerFacts): string {
  const words = { multicast: 'by multicast', unicast: 'only when asked', none: 'not' };
  const back = hearsUs === null ? 'did not say whether it hears us' : `hears us ${words[hearsUs]}`;
  return `${name}: heard ${words[heard]}; ${back}`;
}

const clockBlockerMs = 10 * 60_000;
const clockWarningMs = 5000;

/** How another member and this one reach each other: the first thing that is wrong explains the others. */
function diagnosePeer(peer: PeerFacts): Finding {
  const { name, host, answers } = peer;
  const check = `peer:${name}`;
  if (answers === 'relayed') {
    return trouble(
      'blocker',
      check,
      `${name} (${host}) hears this node, but what it sends here gets lost (one way)`,
      'look at the firewall of this machine, and at what is between the two: it lets only one direction through',
      ['its answer came through another node'],
    );
  }
  if (answers === 'no') return silentPeer(peer, check);
  if (!peer.answersLarge) {
    return trouble(
      'blocker',
      check,
      `${name} (${host}) answers small datagrams, but large ones get lost: the MTU on the way is too small`,
      'set the same MTU on both machines and everything between (tunnels and VPNs take some): ip link',
      ['a datagram of 1,400 bytes, the largest that gossip sends, was lost'],
    );
  }
  if (peer.reachesUs === false) {
    return trouble(
      'blocker',
      check,
      `${name} (${host}) answers, but what it sends unasked does not reach the gossip port here`,
      'a firewall on this machine: let in 7946/udp and 7946/tcp',
    );
  }
  return closedServer(peer, check) ?? clockOf(peer, check) ?? fine(peer, check);
}

function silentPeer({ name, host, heard, status, servers }: PeerFacts, check: string): Finding {
  const details = Object.entries(servers).map(
    ([door, { port, problem }]) => `${door} ${port}/tcp: ${problem ?? 'open'}`,
  );
  if (servers['gossip']?.problem === null) {
    return trouble(
      'blocker',
      check,
      `${name} (${host}) is reached by TCP, but answers no datagram`,
      'let in 7946/udp on both machines; if that is open, the two have different gossip keys (gossip.key)',
      details,
    );
  }
  if (heard !== 'none') {
    return trouble(
      'blocker',
      check,
      `${name} (${host}) is heard here, but what this node sends to it gets lost (one way)`,
      `look at the firewall of ${name} (let in 7946/udp and tcp), and at what is between the two`,
      details,
    );
  }
  if (status === 'failed' || status === 'left' || status === 'leaving') {
    const summary = `${name} (${host}) is ${status}, and does not answer`;
    return trouble(
      'warning',
      check,
      summary,
      'is the machine on? see there: muster doctor',
      details,
    );
  }
  return trouble(
    'blocker',
    check,
    `${name} (${host}) cannot be reached`,
    'is it on, and on this network? compare cables, VLANs, Wi-Fi client isolation, firewalls',
    details,
  );
}

function closedServer({ name, host, servers }: PeerFacts, check: string): Finding | undefined {
  for (const [door, { port, problem }] of Object.entries(servers)) {
    if (problem === null) continue;
    return trouble(
      'blocker',
      check,
      `${name} (${host}) answers, but its ${door} door does not open: ${problem}`,
      `let in ${port}/tcp at ${name}, or see its log`,
    );
  }
  return undefined;
}

function clockOf({ name, host, servers }: PeerFacts, check: string): Finding | undefined {
  const aheadMs =
    Object.values(servers).find((door) => door.clockAheadMs !== null)?.clockAheadMs ?? 0;
  if (Math.abs(aheadMs) < clockWarningMs) return undefined;
  const level = Math.abs(aheadMs) >= clockBlockerMs ? 'blocker' : 'warning';
  const way = aheadMs > 0 ? 'ahead of' : 'behind';
  const summary = `the clock of ${name} (${host}) is ${formatDuration(Math.abs(aheadMs))} ${way} ours`;
  return trouble(level, check, summary, 'switch time synchronisation on (NTP) on both');
}

function fine({ name, host, servers, reachesUs }: PeerFacts, check: string): Finding {
  const open = ['datagrams both ways', ...Object.keys(servers)].join(', ');
  const back = reachesUs === true ? '' : '; whether it reaches us unasked was not tested';
  return ok(check, `${name} (${host}): ${open}${back}`);
}

/** How much a finding matters. A blocker keeps the node from doing its work; exit code 1. */
export type FindingLevel = 'ok' | 'note' | 'warning' | 'blocker';

/** One thing that was looked at. */
export interface Finding {
  /** What was looked at, for programs: `clock`, `multicast`, `peer:nas` … */
  readonly check: string;
  readonly level: FindingLevel;
  /** One line for people. */
  readonly summary: string;
  /** Why, for who wants to know more. */
  readonly details: readonly string[];
  /** What to do about it; null: nothing. */
  readonly suggestion: string | null;
}

/** What `muster doctor` found, the worst last. */
export interface DoctorReport {
  /** No blocker was found. */
  readonly healthy: boolean;
  readonly findings: readonly Finding[];
}

function ok(check: string, summary: string, details: readonly string[] = []): Finding {
  return { check, level: 'ok', summary, details, suggestion: null };
}

/** A finding that is not all right. */
function trouble(
  level: Exclude<FindingLevel, 'ok'>,
  check: string,
  summary: string,
  suggestion: string | null,
  details: readonly string[] = [],
): Finding {
  return { check, level, summary, details, suggestion };
}
