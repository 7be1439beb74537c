/**
 * Turns the facts collected by `muster doctor` into findings, each with a severity and a suggested
 * fix.
 */

import type { HostSigninFacts } from '../../../cluster/accounts/model/host-signin.ts';
import type { PeerFacts } from '../../../cluster/membership/gossip/model/doctor-query.ts';
import {
  caExpiryText,
  caRenewalAdvice,
  caWarningMs,
  isValidAt,
} from '../../../domain/cluster/certificates.ts';
import type { VersionProblem } from '../../../domain/nodes/liveness.ts';
import { formatDuration } from '../../../lib/duration.ts';
import { type PortableSystem, portableSystems } from '../../../lib/operating-system.ts';
import { type OutboundCause, outboundCauseTexts } from '../../../lib/reach.ts';
import { formatSize } from '../../../lib/size.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type {
  ClockFacts,
  ControllerFacts,
  Facts,
  IdentityProblem,
  MachineFacts,
  NetworkFacts,
} from './facts.ts';
import { diagnoseFeatures } from './features.ts';
import { type Finding, issue, ok } from './finding.ts';

/** Evaluates the facts and returns the report. */
export function diagnose({
  machine,
  selfTest,
  inboundPorts,
  clock,
  network,
  outage,
  controllers,
  outbound,
  versionProblem,
  retiredSettings = [],
}: Facts): DoctorReport {
  const isOtherUser = machine.identityProblem?.isForbidden === true;
  // On Windows and macOS, `muster up` fails until the machine has joined a cluster.
  const irrelevant = outbound ? 'firewall' : machine.portableSystem && 'daemon';
  const findings = [
    ...diagnoseMachine({ machine, selfTest, inboundPorts }).filter(
      ({ check }) => check !== irrelevant,
    ),
    ...(versionProblem ? [versionFinding(versionProblem)] : []),
    ...retiredSettings.map((warning) =>
      issue('warning', 'settings', warning, 'remove the setting'),
    ),
    ...diagnoseClock(clock, network.peers),
    // Without the node's own view, its beacons and ports would look like those of another machine.
    ...(machine.isDaemonSlow ? [] : diagnoseReach(outbound, machine, network)),
    ...(controllers ? diagnoseControllers(controllers) : []),
    ...(outage ? [controllers ? noLeaderFinding(outage) : outageFinding(outage)] : []),
  ].filter(({ check }) => !isOtherUser || !daemonUserChecks.has(check));
  return { healthy: findings.every(({ level }) => level !== 'blocker'), findings };
}

function versionFinding({ details, suggestion }: VersionProblem): Finding {
  const summary = 'the controller rejects the version of this node, which therefore gets no work';
  return issue('blocker', 'version', summary, suggestion, [details]);
}

function diagnoseReach(
  outbound: OutboundCause | undefined,
  { portableSystem, identityProblem }: MachineFacts,
  network: NetworkFacts,
): readonly Finding[] {
  if (outbound && portableSystem)
    return diagnoseOutbound(`it runs on ${portableSystems[portableSystem]}`, network);
  if (outbound) return diagnoseOutbound(outboundCauseTexts[outbound], network);
  if (!portableSystem) return diagnoseNetwork(network);
  // Every member on Windows or macOS is outbound-only, so this machine has no readable membership.
  const fix = 'run muster nodes invite on the cluster, and paste the command that it prints';
  return identityProblem
    ? []
    : [issue('warning', 'clusters', 'this machine is not in a cluster', fix)];
}

/** Gossip, beacons and inbound ports do not matter to an outbound-only node. */
function diagnoseOutbound(reason: string, { duplicateAddress }: NetworkFacts): Finding[] {
  const details = ['it needs only a connection to the HTTPS port of a controller'];
  return [
    ok('reach', `this node is outbound-only because ${reason}`, details),
    ...(duplicateAddress === null ? [] : [duplicateFinding(duplicateAddress)]),
  ];
}

function diagnoseControllers({ etcdProblem: etcd, warnings }: ControllerFacts): readonly Finding[] {
  const summary = 'the controllers need attention';
  return [
    ...(etcd === null ? [] : [issue('blocker', 'etcd', etcd.message, etcd.suggestion ?? null)]),
    ...(warnings.length === 0
      ? []
      : [issue('warning', 'controllers', summary, 'see: muster controllers list', warnings)]),
  ];
}

function noLeaderFinding(details: readonly string[]): Finding {
  return issue(
    'blocker',
    'controller',
    'no leader is reachable: this node keeps its replicas running, but gets no new work',
    'start Muster on the controllers (muster up), or check the network; if most of them are permanently lost, run muster promote on a remaining one',
    details,
  );
}

function outageFinding(details: readonly string[]): Finding {
  return issue(
    'blocker',
    'controller',
    'no controller is reachable: this node keeps its replicas running, but gets no new work',
    'start Muster on the controller (muster up), or check the network; if its machine is lost, run muster promote on the worker that keeps the backups, or muster admin restore on a new machine',
    details,
  );
}

/** Checks that always fail when the doctor runs as a different user from the daemon. */
const daemonUserChecks = new Set(['daemon', 'disk', 'clusters', 'multicast']);

/**
 * The clock offset that counts as a blocker. Certificates are backdated by one hour to tolerate
 * skew, but a much smaller offset already causes other problems.
 */
const driftBlockerMs = 10 * 60_000;
const driftWarningMs = 1000;

/** Checks the clock offset and the validity period of the node certificate. */
function diagnoseClock(facts: ClockFacts, peers: readonly PeerFacts[]): readonly Finding[] {
  const clock = facts.responses.length > 0 ? facts : { ...facts, responses: timeOfPeers(peers) };
  return [driftFinding(clock), ...caFinding(clock), ...certificateFinding(clock)];
}

function caFinding({ now, caEndsAt }: ClockFacts): readonly Finding[] {
  if (caEndsAt === undefined || caEndsAt - now > caWarningMs) return [];
  return [issue('warning', 'ca', caExpiryText(caEndsAt), caRenewalAdvice)];
}

/** Stands in for an NTP response if most of the machines, including this one, contradict the local clock. */
function timeOfPeers(peers: readonly PeerFacts[]): ClockFacts['responses'] {
  const offsets = [0, ...peers.flatMap((peer) => clockAheadMsOf(peer) ?? [])];
  const offsetMs = offsets.toSorted((a, b) => a - b)[offsets.length >> 1] ?? 0;
  const agreeing = offsets.filter((each) => Math.abs(each - offsetMs) < clockWarningMs);
  if (Math.abs(offsetMs) < clockWarningMs || agreeing.length <= offsets.length / 2) return [];
  return [{ server: 'the other nodes', offsetMs, roundTripMs: 0 }];
}

function clockAheadMsOf({ servers }: PeerFacts): number | null {
  return (
    Object.values(servers).find(({ clockAheadMs }) => clockAheadMs !== null)?.clockAheadMs ?? null
  );
}

function driftFinding({ responses: answers, unresponsiveServers }: ClockFacts): Finding {
  // The response with the shortest round trip is the most accurate.
  const best = answers.toSorted((a, b) => a.roundTripMs - b.roundTripMs)[0];
  if (best === undefined && unresponsiveServers.length === 0) {
    return ok('clock', 'the clock was not checked: ntp.servers is empty');
  }
  if (best === undefined) {
    return issue(
      'note',
      'clock',
      'no NTP server responded',
      'set ntp.servers',
      unresponsiveServers,
    );
  }
  const offMs = Math.abs(best.offsetMs);
  const way = best.offsetMs > 0 ? 'behind' : 'ahead of';
  const details = answers.map(
    ({ server, offsetMs, roundTripMs }) =>
      `${server}: ${offsetMs.toFixed(1)} ms${roundTripMs ? `, round trip ${roundTripMs.toFixed(1)} ms` : ''}`,
  );
  if (offMs < driftWarningMs) {
    return ok('clock', `the clock is ${offMs.toFixed(0)} ms ${way} ${best.server}`, details);
  }
  const level = offMs >= driftBlockerMs ? 'blocker' : 'warning';
  const summary = `the clock is ${formatDuration(offMs)} ${way} ${best.server}`;
  return issue(level, 'clock', summary, 'enable time synchronisation (NTP)', details);
}

function certificateFinding({
  now,
  certificate,
  responses: answers,
  forbiddenName: name,
}: ClockFacts): readonly Finding[] {
  if (certificate === null) return [];
  const until = isoTime(certificate.notAfter);
  if (isValidAt(certificate, now)) {
    if (name === undefined)
      return [ok('certificate', `the node certificate is valid until ${until}`)];
    const summary = `browsers warn about https://${name}: the CA name constraints exclude that domain`;
    const regen =
      'create a new CA with muster ca regen; there is no downtime, but browsers must trust the new CA';
    return [
      issue('note', 'certificate', summary, regen, [`the certificate is valid until ${until}`]),
    ];
  }
  const isEarly = now < certificate.notBefore;
  const details = [
    `valid from ${isoTime(certificate.notBefore)} to ${until}`,
    `the local time is ${isoTime(now)}`,
  ];
  const what = `the node certificate ${isEarly ? 'is not valid yet' : 'has expired'}`;
  const clockNow = `the local clock is ${isEarly ? 'behind' : 'ahead'}`;
  const clockThen = isEarly ? ': the issuer clock was ahead' : '';
  const [ntpResponse] = answers;
  if (ntpResponse === undefined) {
    const summary = isEarly
      ? `${what}: ${clockNow}, or the issuer clock was ahead`
      : `${what}, or ${clockNow}`;
    return [
      issue('blocker', 'certificate', summary, `${setClock}; if it is correct, ${renew}`, details),
    ];
  }
  return isValidAt(certificate, now + ntpResponse.offsetMs)
    ? [issue('blocker', 'certificate', `${what}: ${clockNow}`, setClock, details)]
    : [issue('blocker', 'certificate', `${what}${clockThen}`, renew, details)];
}

const setClock = 'set the clock (date -u; NTP), then restart the node';
const renew = 'start the node: it renews the certificate when it reaches a controller';

/**
 * Free disk space is reported as a blocker below the first threshold, and a warning below the
 * second.
 */
const diskBlockerBytes = 64 << 20;
const diskWarningBytes = 1 << 30;

type MachineInput = Pick<Facts, 'machine' | 'selfTest' | 'inboundPorts'>;

/** Checks whether this machine can run a node. */
function diagnoseMachine(input: MachineInput): readonly Finding[] {
  const { machine } = input;
  return [
    ok('system', `${machine.system}, Bun ${machine.runtimeVersion}`),
    ...(machine.identityProblem === null ? [] : [identityFinding(machine.identityProblem)]),
    daemonFinding(machine),
    homeFinding(machine),
    ...(machine.portableSystem ? [portableFinding(machine.portableSystem)] : diagnoseLinux(input)),
    ...(machine.takenPorts.length === 0 ? [] : [portsFinding(machine)]),
  ];
}

function portableFinding(system: PortableSystem): Finding {
  const summary = `tasks have no sandbox on ${portableSystems[system]}, and have all the rights of this user`;
  return issue('note', 'isolation', summary, 'run the node under a dedicated account');
}

function diagnoseLinux({ machine, selfTest, inboundPorts }: MachineInput): readonly Finding[] {
  return [
    ...(machine.isDaemonSlow ? [] : diagnoseFeatures(selfTest, machine)),
    ...gpuFindings(machine),
    ...(machine.hostSignin === null ? [] : [signinFinding(machine.hostSignin)]),
    firewallFinding(machine, inboundPorts),
  ];
}

function identityFinding({ message, details, suggestion, isForbidden }: IdentityProblem): Finding {
  if (!isForbidden) return issue('blocker', 'identity', message, suggestion, [details]);
  const summary = 'the data directory belongs to another user, so some checks were skipped';
  return issue('warning', 'identity', summary, 'run: sudo muster doctor');
}

function daemonFinding({ isDaemonRunning, isDaemonSlow, isRoot }: MachineFacts): Finding {
  if (isDaemonSlow) {
    const summary = 'the node is running but has not responded, so some checks were skipped';
    return issue(
      'warning',
      'daemon',
      summary,
      'check the load of the machine, and run muster doctor again',
    );
  }
  if (isDaemonRunning) return ok('daemon', 'the node is running');
  const start = isRoot
    ? 'sudo systemctl start muster, or without its unit: sudo muster up'
    : 'muster up';
  return issue('warning', 'daemon', 'the node is not running', `start it: ${start}`);
}

function homeFinding({ home, homeProblem, diskFreeBytes }: MachineFacts): Finding {
  if (homeProblem !== null) {
    return issue(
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
  return issue(level, 'disk', `only ${free}`, 'free some space, or move MUSTER_HOME');
}

function gpuFindings({ gpuDriver, gpuProblems, hasNvidiaCard }: MachineFacts): readonly Finding[] {
  const [first] = gpuProblems;
  if (first === undefined && gpuDriver === null && hasNvidiaCard) {
    const install = 'install the NVIDIA driver from your distribution, then reboot';
    return [issue('warning', 'gpu', 'the NVIDIA GPU has no driver, so it is not lent', install)];
  }
  if (first === undefined) return gpuDriver === null ? [] : [ok('gpu', `GPU driver ${gpuDriver}`)];
  const summary = gpuProblems.length === 1 ? first : `${gpuProblems.length} GPUs cannot be used`;
  const isMismatch = gpuProblems.some((problem) => /version mismatch/i.test(problem));
  const fix = isMismatch
    ? 'the driver was updated while loaded: restart the machine or the container'
    : 'install the GPU driver or reboot; in a container, pass the GPU through again';
  return [issue('warning', 'gpu', summary, fix, gpuProblems.length === 1 ? [] : gpuProblems)];
}

function signinFinding({
  service,
  hasService,
  problem,
  hasAllowedAccounts,
  isNodeOfRoot,
}: HostSigninFacts): Finding {
  if (problem !== null) {
    const fix = 'install libpam (apt-get install libpam0g)';
    const summary = 'host accounts cannot sign in: PAM cannot be used';
    return issue('warning', 'pam', summary, fix, [problem]);
  }
  if (!hasService) {
    const fix = 'set pam.service in muster.toml to a file in /etc/pam.d, or create that file';
    return issue('warning', 'pam', `PAM service ${service} does not exist`, fix);
  }
  if (!isNodeOfRoot) {
    const fix = 'run the daemon as root, or create cluster users: muster users create';
    const summary = 'only root can verify the passwords of all host accounts';
    return issue('warning', 'pam', summary, fix);
  }
  const who = hasAllowedAccounts ? 'host accounts' : 'only the cluster’s creator and linked users';
  return ok('pam', `${who} sign in through PAM service ${service}`);
}

function portsFinding({ takenPorts }: MachineFacts): Finding {
  const summary = `ports are in use by other processes: ${takenPorts.join(', ')}`;
  return issue('blocker', 'ports', summary, 'stop those processes, or configure other ports');
}

function firewallFinding(
  { defaultDropChains, firewallConsent, isRoot }: MachineFacts,
  ports: readonly string[],
): Finding {
  if (firewallConsent && defaultDropChains?.length !== 0) {
    const { firewall, networks, newSubnets, missingRules, ports: open } = firewallConsent;
    if (missingRules?.length) {
      const fix = 'run: sudo muster setup && sudo muster system restart';
      return issue(
        'warning',
        'firewall',
        `rules of Muster are missing from ${firewall}`,
        fix,
        missingRules,
      );
    }
    const rules = missingRules
      ? 'no rule is missing'
      : `the rules could not be read${isRoot ? '' : ' (requires root)'}`;
    const closed = [...newSubnets, ...ports.filter((port) => !open.includes(port))];
    const subnets = networks.map(({ subnet }) => subnet).join(', ');
    return closed.length === 0
      ? ok(
          'firewall',
          `the node may open its published ports in ${firewall} to ${subnets}; ${rules}`,
        )
      : issue(
          'note',
          'firewall',
          `${firewall} has no rule of Muster for ${closed.join(', ')}`,
          'run: sudo muster setup',
        );
  }
  if (defaultDropChains === null) {
    return ok('firewall', 'firewall rules were not checked (requires root and nft)');
  }
  if (defaultDropChains.length === 0)
    return ok('firewall', 'no firewall chain drops inbound traffic by default');
  const summary = `the firewall drops inbound traffic by default: ${defaultDropChains.join(', ')}`;
  const fix = `allow inbound ${ports.join(', ')}, and the ports that services publish; sudo muster setup does this for ufw and firewalld`;
  return issue('note', 'firewall', summary, fix);
}

/** Checks the choice of network interface and the connectivity to peers in both directions. */
function diagnoseNetwork(network: NetworkFacts): readonly Finding[] {
  const { duplicateAddress, peers, clusters } = network;
  return [
    interfaceFinding(network),
    ...(duplicateAddress === null ? [] : [duplicateFinding(duplicateAddress)]),
    clusters === null ? multicastFinding(network) : clusterFinding(clusters, network),
    ...(network.localDaemonResponds === false ? [settingsMismatchFinding()] : []),
    ...peers.map((peer) =>
      diagnosePeer(network.localDaemonResponds === false ? withoutUdpResults(peer) : peer),
    ),
  ];
}

function settingsMismatchFinding(): Finding {
  return issue(
    'warning',
    'gossip',
    'gossip was not checked: the local daemon runs with different gossip settings from muster doctor',
    'move the daemon flags (--gossip-key, --no-gossip-encryption) to muster.toml or environment variables',
  );
}

/**
 * Discards the UDP probe results, which are meaningless if even the local daemon does not respond.
 */
function withoutUdpResults(peer: PeerFacts): PeerFacts {
  return {
    ...peer,
    probeResponse: 'directly',
    respondsToLargeProbe: true,
    canReachLocalPort: null,
  };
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
    const fix = 'connect this machine to a network';
    return issue(
      'warning',
      'interfaces',
      'no network is reachable by other machines',
      fix,
      details,
    );
  }
  if (advertised.startsWith('127.') || advertised === '::1') {
    const summary = 'this node listens only on loopback, so other machines cannot reach it';
    return issue('note', 'interfaces', summary, null, details);
  }
  if (isContainerNetwork) {
    const summary = `this container has its own network, so other machines cannot reach ${advertised}`;
    const fix = 'use the host network: network_mode: host, or docker run --network host';
    return issue('warning', 'interfaces', summary, fix, details);
  }
  if (advertisedProblem === null) {
    return ok('interfaces', `this node is reachable at ${advertised}`, details);
  }
  const better = used.flatMap(({ addresses }) => addresses).find((a) => a !== advertised);
  const fix = `bind the node to a reachable address: muster up --bind ${better ?? 'ADDRESS'}`;
  const summary = `this node advertises ${advertised}, which peers cannot reach: ${advertisedProblem}`;
  return issue('blocker', 'interfaces', summary, fix, details);
}

function duplicateFinding(at: string): Finding {
  const summary = `another machine (${at}) is running with the identity of this node`;
  const fix =
    'the data directory was copied: stop one of the two nodes and use a different MUSTER_HOME, ' +
    'or rejoin it: muster join --new-identity';
  return issue('blocker', 'duplicate', summary, fix);
}

function clusterFinding(clusters: readonly string[], { areBeaconsEnabled }: NetworkFacts): Finding {
  if (!areBeaconsEnabled)
    return ok('clusters', 'this machine is not in a cluster; beacons are disabled');
  if (clusters.length > 0) return ok('clusters', `clusters discovered: ${clusters.join(', ')}`);
  const summary = 'this machine is not in a cluster, and no cluster was discovered';
  const fix =
    'create a cluster: muster up; or, if multicast is blocked, join by address: ' +
    'muster join ADDRESS, or with a join code: muster join CODE';
  return issue('warning', 'clusters', summary, fix);
}

function multicastFinding({ areBeaconsEnabled, peers }: NetworkFacts): Finding {
  if (!areBeaconsEnabled) return ok('multicast', 'beacons are disabled');
  const present = peers.filter(
    ({ probeResponse: answers, inboundBeacons }) => answers !== 'no' || inboundBeacons !== 'none',
  );
  const reporting = present.filter(({ outboundBeacons }) => outboundBeacons !== null);
  if (present.length === 0)
    return ok('multicast', 'no peers are reachable, so multicast was not tested');
  const inbound = present.filter(({ inboundBeacons }) => inboundBeacons === 'multicast').length;
  const outboundOk = reporting.filter(
    ({ outboundBeacons }) => outboundBeacons === 'multicast',
  ).length;
  const details = present.map(beaconDetail);
  const summary =
    `receiving multicast from ${inbound} of ${present.length} peers; ` +
    `${outboundOk} of ${reporting.length} receive it from this node`;
  const fix =
    'disable multicast filtering, IGMP snooping or client isolation on the access point or switch, ' +
    'and allow 47100/udp in firewalls; machines can still join by address: muster join ADDRESS';
  if (inbound === 0 && outboundOk === 0) {
    return issue('blocker', 'multicast', `multicast is filtered: ${summary}`, fix, details);
  }
  if (reporting.length > 0 && (inbound === 0 || outboundOk === 0)) {
    const direction = inbound === 0 ? 'inbound is blocked' : 'outbound is blocked';
    const oneWay = `multicast works only one way, ${direction}: ${summary}`;
    return issue('blocker', 'multicast', oneWay, fix, details);
  }
  if (inbound < present.length || outboundOk < reporting.length) {
    return issue('warning', 'multicast', summary, fix, details);
  }
  return ok('multicast', summary, details);
}

function beaconDetail({ name, inboundBeacons, outboundBeacons }: PeerFacts): string {
  const words = { multicast: 'multicast', unicast: 'unicast only', none: 'none' };
  const outbound = outboundBeacons === null ? 'unknown' : words[outboundBeacons];
  return `${name}: inbound beacons: ${words[inboundBeacons]}; outbound beacons: ${outbound}`;
}

const clockBlockerMs = 10 * 60_000;
const clockWarningMs = 5000;

/**
 * Checks connectivity with one peer. Reports only the first problem, which explains any later ones.
 */
function diagnosePeer(peer: PeerFacts): Finding {
  const { name, host, probeResponse: answers } = peer;
  const check = `peer:${name}`;
  if (answers === 'relayed') {
    return issue(
      'blocker',
      check,
      `${name} (${host}) receives packets from this node, but its replies are lost (one way)`,
      'check the firewall on this machine and the network between the two: one direction is blocked',
      ['the reply arrived only when another node relayed it'],
    );
  }
  if (answers === 'no') return unresponsivePeerFinding(peer, check);
  if (!peer.respondsToLargeProbe) {
    return issue(
      'blocker',
      check,
      `${name} (${host}) responds to small datagrams, but large ones are lost: the path MTU is too small`,
      'set the same MTU on both machines and all links between them (tunnels add overhead): ip link',
      ['a 1,400-byte datagram, the largest that gossip sends, was lost'],
    );
  }
  if (peer.canReachLocalPort === false) {
    return issue(
      'blocker',
      check,
      `${name} (${host}) responds, but its unsolicited datagrams do not reach the local gossip port`,
      'allow inbound 7946/udp and 7946/tcp in the firewall on this machine',
    );
  }
  // A large offset also fails the verification of certificates, so it comes first.
  const offset = peerClockFinding(peer, check);
  if (offset?.level === 'blocker') return offset;
  return closedPortFinding(peer, check) ?? offset ?? healthyPeerFinding(peer, check);
}

function unresponsivePeerFinding(
  { name, host, inboundBeacons, status, servers }: PeerFacts,
  check: string,
): Finding {
  const details = Object.entries(servers).map(
    ([portName, { port, problem }]) => `${portName} ${port}/tcp: ${problem ?? 'open'}`,
  );
  if (servers['gossip']?.problem === null) {
    return issue(
      'blocker',
      check,
      `${name} (${host}) is reachable over TCP, but does not respond over UDP`,
      'allow inbound 7946/udp on both machines; if it is already open, their gossip keys differ (gossip.key)',
      details,
    );
  }
  if (inboundBeacons !== 'none') {
    return issue(
      'blocker',
      check,
      `${name} (${host}) reaches this node, but packets sent to it are lost (one way)`,
      `check the firewall on ${name} (allow inbound 7946/udp and tcp) and the network between the two`,
      details,
    );
  }
  if (status === 'failed' || status === 'left' || status === 'leaving') {
    const summary = `${name} (${host}) is not responding (gossip status: ${status})`;
    return issue(
      'warning',
      check,
      summary,
      'check that the machine is on, then run muster doctor on it',
      details,
    );
  }
  return issue(
    'blocker',
    check,
    `${name} (${host}) cannot be reached`,
    'check that the machine is running and on this network: cables, VLANs, Wi-Fi client isolation, firewalls',
    details,
  );
}

function closedPortFinding({ name, host, servers }: PeerFacts, check: string): Finding | undefined {
  for (const [portName, { port, problem, isOptional }] of Object.entries(servers)) {
    if (problem === null) continue;
    return issue(
      isOptional ? 'warning' : 'blocker',
      check,
      `${name} (${host}) responds, but the connection to its ${portName} port failed: ${problem}`,
      `allow inbound ${port}/tcp on ${name}, or check its log`,
    );
  }
  return undefined;
}

function peerClockFinding(peer: PeerFacts, check: string): Finding | undefined {
  const { name, host } = peer;
  const aheadMs = clockAheadMsOf(peer) ?? 0;
  if (Math.abs(aheadMs) < clockWarningMs) return undefined;
  const level = Math.abs(aheadMs) >= clockBlockerMs ? 'blocker' : 'warning';
  const way = aheadMs > 0 ? 'ahead of' : 'behind';
  const offset = formatDuration(Math.abs(aheadMs));
  const summary = `the clock of ${name} (${host}) is ${offset} ${way} the local clock`;
  return issue(level, check, summary, 'enable time synchronisation (NTP) on both machines');
}

function healthyPeerFinding(
  { name, host, servers, canReachLocalPort }: PeerFacts,
  check: string,
): Finding {
  const open = ['UDP in both directions', ...Object.keys(servers)].join(', ');
  const caveat = canReachLocalPort === true ? '' : '; unsolicited inbound UDP was not tested';
  return ok(check, `${name} (${host}): ${open}${caveat}`);
}

/** The result of `muster doctor`. */
export interface DoctorReport {
  /** True if no finding is a blocker. */
  readonly healthy: boolean;
  readonly findings: readonly Finding[];
}
