/** Collects host information for `muster doctor`, and probes the TCP ports of other nodes. */

import { constants } from 'node:fs';
import { access, open, readFile, statfs } from 'node:fs/promises';
import { connect } from 'node:net';
import { arch, networkInterfaces, platform, release } from 'node:os';
import { readConsent } from '../../cluster/install/firewall-consent.ts';
import {
  type FirewallConsent,
  localNetwork,
  missingRules,
  openedPortsPath,
} from '../../cluster/install/model/firewall.ts';
import { hasTaskUids } from '../../cluster/install/model/uid-map.ts';
import type { ServerFacts } from '../../cluster/membership/gossip/model/doctor-query.ts';
import { MachineGpus } from '../../core/nodes/inventory/probes/machine-gpus.ts';
import { PciGpus } from '../../core/nodes/inventory/probes/pci-gpus.ts';
import type { TlsCredentials } from '../../domain/cluster/credentials.ts';
import { findPrograms } from '../../execution/exec-driver/host/programs.ts';
import { findMicrovmRequirements } from '../../execution/runtimes/microvm/requirements.ts';
import { succeeds, toMusterError } from '../../lib/errors.ts';
import { KernelFiles } from '../../lib/linux/kernel-files.ts';
import { sendRequest } from '../../lib/net/http-request.ts';
import { portableSystem } from '../../lib/operating-system.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Endpoint } from '../../lib/ports/network.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { findProgram, runProgram } from '../../lib/system/programs.ts';
import { UndoScript } from '../../lib/system/undo-script.ts';
import type { Config } from '../../platform/config/model/config.ts';
import { portTable } from '../../platform/config/model/inbound-ports.ts';
import { createTlsDialer } from '../../platform/link/tls/connection.ts';
import { type MachineFacts, programNames } from './model/facts.ts';

/**
 * Sysctls that can disable unprivileged user namespaces, as [name, blocking value, allowing value].
 */
const namespaceSettings = [
  ['kernel.unprivileged_userns_clone', '0', '1'],
  ['user.max_user_namespaces', '0', '15000'],
] as const;
const commandTimeoutMs = 2000;
/** ufw and firewall-cmd are Python programs, which start slowly on a small machine. */
const firewallTimeoutMs = 10_000;

/** Collects the host information that the current user can read. Never rejects. */
export async function readMachineFacts(
  home: string,
  microvmKernel?: string,
): Promise<
  Omit<MachineFacts, 'isDaemonRunning' | 'identityProblem' | 'takenPorts' | 'hostSignin'>
> {
  const [disk, driver, gpuProblems, chains, uidMap] = await Promise.all([
    readDisk(home),
    readText('/proc/driver/nvidia/version'),
    findGpuProblems(),
    defaultDropChains(),
    readText('/proc/self/uid_map'),
  ]);
  const starts = async (name: string) =>
    [name, await succeeds(runProgram(name, ['--help']))] as const;
  const programs = Object.fromEntries(await Promise.all(programNames.map(starts)));
  const pci = await new PciGpus(new KernelFiles()).find().catch(() => []);
  return {
    sandboxSettings: await blockingSysctls(),
    hasNvidiaCard: pci.some(({ vendor }) => vendor === 'nvidia'),
    hasApt: findProgram('apt-get') !== undefined,
    hasTaskUids: hasTaskUids(uidMap),
    system: `${platform()} ${release()} ${arch()}`,
    portableSystem,
    runtimeVersion: process.versions['bun'] ?? 'unknown',
    isRoot: process.getuid?.() === 0,
    home,
    ...disk,
    programs,
    microvm: await findMicrovmFacts(microvmKernel),
    canOpenTun: await succeeds(open('/dev/net/tun', 'r+').then((file) => file.close())),
    gpuDriver: /Kernel Module\s+(?:for \S+\s+)?(\S+)/.exec(driver ?? '')?.[1] ?? null,
    gpuProblems,
    defaultDropChains: chains,
    firewallConsent: await findFirewallConsent(home),
  };
}

async function findFirewallConsent(home: string) {
  const consent = await readConsent(home);
  if (consent === null) return null;
  const current = Object.entries(networkInterfaces()).flatMap(([name, addresses = []]) =>
    addresses.flatMap(({ cidr }) => localNetwork(name, cidr ?? '') ?? []),
  );
  const approved = new Set(consent.networks.map(({ subnet }) => subnet));
  return {
    ...consent,
    newSubnets: [...new Set(current).difference(approved)],
    missingRules: await findMissingRules(consent).catch(() => null),
  };
}

async function findMissingRules(consent: FirewallConsent): Promise<readonly string[] | null> {
  // For another user, firewall-cmd may prompt for a password.
  if (process.getuid?.() !== 0) return null;
  const opened = await new UndoScript(openedPortsPath).lines();
  const options = { timeoutMs: firewallTimeoutMs };
  const zones = new Set(consent.networks.map(({ zone }) => zone));
  const lists =
    consent.firewall === 'ufw'
      ? [runProgram('ufw', ['show', 'added'], options)]
      : [...zones].map((zone) =>
          runProgram('firewall-cmd', [`--zone=${zone}`, '--list-rich-rules'], options),
        );
  return missingRules(consent, opened, (await Promise.all(lists)).join('\n'));
}

async function findMicrovmFacts(kernel: string | undefined): Promise<MachineFacts['microvm']> {
  const found = await findMicrovmRequirements(findPrograms(), kernel);
  return 'problem' in found
    ? found
    : { kernel: found.kernel, hasKvm: await isWritable('/dev/kvm') };
}

async function blockingSysctls(): Promise<readonly string[]> {
  const found = await Promise.all(
    namespaceSettings.map(async ([name, forbids, allows]) => {
      const value = await readText(`/proc/sys/${name.replaceAll('.', '/')}`);
      return value?.trim() === forbids ? [`${name}=${allows}`] : [];
    }),
  );
  return found.flat();
}

async function readDisk(
  home: string,
): Promise<Pick<MachineFacts, 'homeProblem' | 'diskFreeBytes'>> {
  try {
    const { bavail, frsize } = await statfs(home);
    const homeProblem = (await isWritable(home)) ? null : 'not writable by this user';
    return { homeProblem, diskFreeBytes: bavail * frsize };
  } catch {
    // The directory is created on the first start.
    return { homeProblem: null, diskFreeBytes: null };
  }
}

/** Describes the unusable GPUs as `muster gpus` does, without needing a running daemon. */
async function findGpuProblems(): Promise<readonly string[]> {
  const files = new KernelFiles();
  const gpus = new MachineGpus({ files, clock: createSystemClock(), intervalMs: 1000 });
  try {
    await gpus.start();
    return (await gpus.gpus())
      .filter(({ state = 'ok' }) => state !== 'ok')
      .map(({ id, model, problem }) => `GPU ${id} (${model}): ${problem ?? 'not responding'}`);
  } finally {
    await gpus.stop();
    files.close();
  }
}

interface Chain {
  readonly family: string;
  readonly table: string;
  readonly name: string;
  readonly hook?: string;
  readonly policy?: string;
}

/** Lists the nftables input chains that drop or reject by default. Null if they cannot be read. */
async function defaultDropChains(): Promise<readonly string[] | null> {
  if (process.getuid?.() !== 0) return null;
  try {
    const stdout = await runProgram('nft', ['-j', 'list', 'chains'], {
      timeoutMs: commandTimeoutMs,
    });
    // This is nft's JSON output format. Missing fields are read as undefined.
    const { nftables = [] } = JSON.parse(stdout) as { nftables?: { chain?: Chain }[] };
    return nftables.flatMap(({ chain }) =>
      chain?.hook === 'input' && (chain.policy === 'drop' || chain.table === 'firewalld')
        ? [`${chain.family} ${chain.table} ${chain.name}`]
        : [],
    );
  } catch {
    return null;
  }
}

function isWritable(path: string): Promise<boolean> {
  return isAllowed(path, constants.W_OK);
}

async function isAllowed(path: string, mode: number): Promise<boolean> {
  return succeeds(access(path, mode));
}

async function readText(path: string): Promise<string | undefined> {
  return readFile(path, 'utf8').catch(() => undefined);
}

const probeTimeoutMs = 2000;
/** Timeout of the second probe of a port that did not respond. A busy machine can miss the first one. */
const retryTimeoutMs = 6000;
const noResponse = 'no response';
/**
 * Correction for the `Date` header, which is truncated to whole seconds and so is on average this
 * far behind the server's clock.
 */
const halfSecondMs = 500;
/** Time to wait for a controller to close the connection if it rejects this node. */
const rejectionWaitMs = 250;

/**
 * Probes a member's TCP ports and returns the results by port name. Without credentials, only the
 * gossip port is probed.
 */
export async function probePeerPorts(
  peer: {
    readonly host: string;
    readonly gossipPort: number;
    readonly httpsPort: number | null;
    readonly linkPort: number | null;
  },
  credentials: TlsCredentials | null,
  clock: Clock,
): Promise<Readonly<Record<string, ServerFacts>>> {
  const { host, httpsPort, linkPort } = peer;
  const [gossip, https, link] = await Promise.all([
    withRetry((ms) => probeTcp({ host, port: peer.gossipPort }, ms)),
    credentials &&
      httpsPort !== null &&
      withRetry((ms) => probeHttps({ host, port: httpsPort }, credentials, clock, ms)),
    credentials &&
      linkPort !== null &&
      withRetry((ms) => probeLink({ host, port: linkPort }, credentials, clock, ms)),
  ]);
  return { gossip, ...(https && { https }), ...(link && { link }) };
}

/** Returns the on-demand listeners whose ports a peer filters. It assumes this machine's port numbers. */
export async function probeFilteredPorts(
  host: string,
  config: Config,
): Promise<Readonly<Record<string, ServerFacts>>> {
  const probes = portTable(config).map(async ({ probe, ports }) => {
    if (probe === undefined) return [];
    const results = await Promise.all(
      ports.map((port) =>
        withRetry((ms) => probeTcp({ host, port: Number.parseInt(port, 10) }, ms, true)),
      ),
    );
    const [first] = results;
    const isFiltered = first && results.every(({ problem }) => problem !== null);
    return isFiltered ? [[probe, { ...first, isOptional: true }] as const] : [];
  });
  return Object.fromEntries((await Promise.all(probes)).flat());
}

async function withRetry(probe: (timeoutMs: number) => Promise<ServerFacts>): Promise<ServerFacts> {
  const first = await probe(probeTimeoutMs);
  return first.problem === noResponse ? await probe(retryTimeoutMs) : first;
}

/** Tests whether a TCP connection can be opened. Never rejects. */
async function probeTcp(
  to: Endpoint,
  timeoutMs: number,
  mayBeClosed = false,
): Promise<ServerFacts> {
  const { promise, resolve } = Promise.withResolvers<string | null>();
  const socket = connect({ host: to.host, port: to.port, timeout: timeoutMs });
  socket.once('connect', () => resolve(null));
  socket.once('timeout', () => resolve(noResponse));
  socket.once('error', (error: NodeJS.ErrnoException) =>
    resolve(mayBeClosed && error.code === 'ECONNREFUSED' ? null : toMusterError(error).message),
  );
  const problem = await promise;
  socket.destroy();
  return { port: to.port, problem, clockAheadMs: null };
}

/**
 * Tests whether a controller accepts a control link connection, and closes it without registering.
 * Never rejects.
 */
async function probeLink(
  to: Endpoint,
  credentials: TlsCredentials,
  clock: Clock,
  timeoutMs: number,
): Promise<ServerFacts> {
  const { promise, resolve } = Promise.withResolvers<string | null>();
  const cancelDeadline = clock.after(timeoutMs, () => resolve(noResponse));
  let cancelWait = () => {};
  const dialled = createTlsDialer(() => credentials)(
    { nodeId: null, ...to },
    {
      lines() {},
      overflow() {},
      closed: () =>
        resolve('connection closed immediately; check that this node is still a member'),
    },
  );
  dialled
    .then(() => {
      cancelDeadline();
      // Wait before reporting success: a controller rejects a client certificate only after the
      // connection has opened.
      cancelWait = clock.after(rejectionWaitMs, () => resolve(null));
    })
    .catch((error: unknown) => resolve(toMusterError(error).message));
  const problem = await promise;
  cancelDeadline();
  cancelWait();
  void dialled.then((connection) => connection.close()).catch(() => {});
  return { port: to.port, problem, clockAheadMs: null };
}

/**
 * Tests whether a node of this cluster responds over HTTPS, and measures its clock offset. Never
 * rejects.
 */
async function probeHttps(
  to: Endpoint,
  { caPem }: TlsCredentials,
  clock: Clock,
  timeoutMs: number,
): Promise<ServerFacts> {
  try {
    const { headers, certificateError } = await sendRequest({
      protocol: 'https:',
      host: to.host,
      port: to.port,
      path: '/health',
      ca: caPem,
      // Connect despite certificate errors, so that the probe can report them. The host name is not
      // checked, because not every node certificate lists the node's address.
      rejectUnauthorized: false,
      checkServerIdentity: () => undefined,
      agent: false,
      timeoutMs,
      responseBytesMax: 1 << 20,
    });
    const date = Date.parse(headers.date ?? '');
    const clockAheadMs = Number.isNaN(date) ? null : date + halfSecondMs - clock.wallNow();
    // The certificate of an untrusted node is deliberately not valid for servers.
    const isFailure = certificateError !== null && certificateError !== 'INVALID_PURPOSE';
    const problem = isFailure ? `certificate verification failed (${certificateError})` : null;
    return { port: to.port, problem, clockAheadMs };
  } catch (error) {
    const { code, message } = toMusterError(error);
    return {
      port: to.port,
      problem: code === 'TIMEOUT' ? noResponse : message,
      clockAheadMs: null,
    };
  }
}
