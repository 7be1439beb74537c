import { execFile } from 'node:child_process';
import { constants } from 'node:fs';
import { access, mkdtemp, readFile, rm, statfs } from 'node:fs/promises';
import { request } from 'node:https';
import { connect } from 'node:net';
import { arch, platform, release, tmpdir } from 'node:os';
import { join } from 'node:path';
import { TLSSocket } from 'node:tls';
import { promisify } from 'node:util';
import { findEngine } from '../../drivers/container/engine.ts';
import { usualDirectories } from '../../drivers/process/host.ts';
import { succeeds, toMusterError } from '../../lib/errors.ts';
import { KernelFiles } from '../../lib/linux/kernel-files.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Endpoint } from '../../lib/ports/network.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { createTlsDialer } from '../../platform/link/tls/connection.ts';
import type { TlsCredentials } from '../identity/ports.ts';
import { MachineGpus } from '../inventory/probes/machine-gpus.ts';
import { PciGpus } from '../inventory/probes/pci-gpus.ts';
import { type MachineFacts, programNames, type ServerFacts } from './model/facts.ts';

const run = promisify(execFile);
/** What installs packages, by the program that does it. */
const installers = {
  'apt-get': 'apt-get install',
  dnf: 'dnf install',
  apk: 'apk add',
  pacman: 'pacman -S',
  zypper: 'zypper install',
};
/** Settings that forbid unprivileged user namespaces: the value that does, and one that does not. */
const namespaceSettings = [
  ['kernel.apparmor_restrict_unprivileged_userns', '1', '0'],
  ['kernel.unprivileged_userns_clone', '0', '1'],
  ['user.max_user_namespaces', '0', '15000'],
] as const;
const commandTimeoutMs = 2000;

/** What this machine is, as far as its user may see. Never rejects. */
export async function readMachineFacts(
  home: string,
  env: NodeJS.ProcessEnv,
): Promise<Omit<MachineFacts, 'daemonRuns' | 'identityProblem' | 'takenPorts' | 'hostSignin'>> {
  const [programs, installer, disk, sandboxProblem, cgroups, driver, gpuProblems, chains, engine] =
    await Promise.all([
      findPrograms(programNames),
      findPrograms(Object.keys(installers)),
      readDisk(home),
      trySandbox(),
      isWritable('/sys/fs/cgroup'),
      readText('/proc/driver/nvidia/version'),
      findGpuProblems(),
      refusingChains(),
      tryEngine(env),
    ]);
  const found = Object.entries(installers).find(([name]) => installer[name] === true);
  const sudo = process.getuid?.() === 0 ? '' : 'sudo ';
  const pci = await new PciGpus(new KernelFiles()).find().catch(() => []);
  return {
    sandboxSettings: await forbiddingSettings(),
    hasNvidiaCard: pci.some(({ vendor }) => vendor === 'nvidia'),
    installCommand: `${sudo}${found?.[1] ?? installers['apt-get']}`,
    system: `${platform()} ${release()} ${arch()}`,
    runtimeVersion: process.versions['bun'] ?? 'unknown',
    isRoot: process.getuid?.() === 0,
    home,
    ...disk,
    programs,
    ...engine,
    sandboxProblem,
    hasCgroups: cgroups,
    gpuDriver: /Kernel Module\s+(?:for \S+\s+)?(\S+)/.exec(driver ?? '')?.[1] ?? null,
    gpuProblems,
    refusingChains: chains,
  };
}

/** As a node does it that runs as root: others have no containers. */
async function tryEngine(
  env: NodeJS.ProcessEnv,
): Promise<Pick<MachineFacts, 'engine' | 'engineProblem'>> {
  if (process.getuid?.() !== 0) return { engine: null, engineProblem: null };
  const directory = await mkdtemp(join(tmpdir(), 'muster-doctor-'));
  try {
    const found = await findEngine(env, directory);
    return typeof found === 'string'
      ? { engine: null, engineProblem: found }
      : { engine: found?.program ?? null, engineProblem: null };
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

async function forbiddingSettings(): Promise<readonly string[]> {
  const found = await Promise.all(
    namespaceSettings.map(async ([name, forbids, allows]) => {
      const value = await readText(`/proc/sys/${name.replaceAll('.', '/')}`);
      return value?.trim() === forbids ? [`${name}=${allows}`] : [];
    }),
  );
  return found.flat();
}

async function findPrograms(names: readonly string[]): Promise<Readonly<Record<string, boolean>>> {
  const found = await Promise.all(
    names.map(async (name): Promise<[string, boolean]> => {
      const here = usualDirectories.map((directory) => isExecutable(join(directory, name)));
      return [name, (await Promise.all(here)).includes(true)];
    }),
  );
  return Object.fromEntries(found);
}

async function readDisk(
  home: string,
): Promise<Pick<MachineFacts, 'homeProblem' | 'diskFreeBytes'>> {
  try {
    const { bavail, frsize } = await statfs(home);
    const homeProblem = (await isWritable(home)) ? null : 'it cannot be written by this user';
    return { homeProblem, diskFreeBytes: bavail * frsize };
  } catch {
    // The first start makes it.
    return { homeProblem: null, diskFreeBytes: null };
  }
}

/** Makes a sandbox as the driver does, around a program that does nothing; null: it works. */
async function trySandbox(): Promise<string | null> {
  const unprivileged = ['--reuid=65534', '--regid=65534', '--clear-groups'];
  const sandbox = ['bwrap', '--ro-bind', '/', '/', '--unshare-all', '--die-with-parent', 'true'];
  const [program = '', ...args] =
    process.getuid?.() === 0 ? ['setpriv', ...unprivileged, ...sandbox] : sandbox;
  try {
    await run(program, args, { timeout: commandTimeoutMs });
    return null;
  } catch (error) {
    return error instanceof Error ? (error.message.trim().split('\n').at(-1) ?? '') : String(error);
  }
}

/** What `muster gpus` says of those that cannot be used, also when no node runs here. */
async function findGpuProblems(): Promise<readonly string[]> {
  const files = new KernelFiles();
  const gpus = new MachineGpus({ files, clock: createSystemClock(), intervalMs: 1000 });
  try {
    await gpus.start();
    return (await gpus.gpus())
      .filter(({ state = 'ok' }) => state !== 'ok')
      .map(({ id, model, problem }) => `GPU ${id} (${model}): ${problem ?? 'it does not answer'}`);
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

/** Chains for incoming packets that drop what no rule accepts; null when they cannot be read. */
async function refusingChains(): Promise<readonly string[] | null> {
  if (process.getuid?.() !== 0) return null;
  try {
    const { stdout } = await run('nft', ['-j', 'list', 'chains'], { timeout: commandTimeoutMs });
    // The form of nft's own JSON; what is missing reads as undefined.
    const { nftables = [] } = JSON.parse(stdout) as { nftables?: { chain?: Chain }[] };
    return nftables.flatMap(({ chain }) =>
      chain?.hook === 'input' && chain.policy === 'drop'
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

function isExecutable(path: string): Promise<boolean> {
  return isAllowed(path, constants.X_OK);
}

async function isAllowed(path: string, mode: number): Promise<boolean> {
  return succeeds(access(path, mode));
}

async function readText(path: string): Promise<string | undefined> {
  return readFile(path, 'utf8').catch(() => undefined);
}

const serverMs = 2000;
/** `Date` has whole seconds: on average this much has passed since. */
const halfSecondMs = 500;
/** Until a controller that does not want us has closed the connection. */
const refusalMs = 250;

/** What came of trying the doors of a member, by name; without credentials that of gossip alone. */
export async function openPorts(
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
    probeTcp({ host, port: peer.gossipPort }),
    credentials && httpsPort !== null && probeHttps({ host, port: httpsPort }, credentials, clock),
    credentials && linkPort !== null && probeLink({ host, port: linkPort }, credentials, clock),
  ]);
  return { gossip, ...(https && { https }), ...(link && { link }) };
}

/** Can a TCP connection be opened there? Never rejects. */
async function probeTcp(to: Endpoint): Promise<ServerFacts> {
  const { promise, resolve } = Promise.withResolvers<string | null>();
  const socket = connect({ host: to.host, port: to.port, timeout: serverMs });
  socket.once('connect', () => resolve(null));
  socket.once('timeout', () => resolve('no answer'));
  socket.once('error', (error) => resolve(toMusterError(error).message));
  const problem = await promise;
  socket.destroy();
  return { port: to.port, problem, clockAheadMs: null };
}

/**
 * Does a controller let us open a link there? It is closed again before it is one: nothing was registered.
 * Never rejects.
 */
async function probeLink(
  to: Endpoint,
  credentials: TlsCredentials,
  clock: Clock,
): Promise<ServerFacts> {
  const { promise, resolve } = Promise.withResolvers<string | null>();
  const cancelDeadline = clock.after(serverMs, () => resolve('no answer'));
  let cancelWait = () => {};
  const dialled = createTlsDialer(() => credentials)(
    { nodeId: null, ...to },
    {
      lines() {},
      overflow() {},
      closed: () => resolve('it closes the connection at once: is this node still a member?'),
    },
  );
  dialled
    .then(() => {
      // A certificate is refused only after the connection is open.
      cancelWait = clock.after(refusalMs, () => resolve(null));
    })
    .catch((error: unknown) => resolve(toMusterError(error).message));
  const problem = await promise;
  cancelDeadline();
  cancelWait();
  void dialled.then((connection) => connection.close()).catch(() => {});
  return { port: to.port, problem, clockAheadMs: null };
}

/** Does a node of our cluster answer by HTTPS there, and what time is it there? Never rejects. */
async function probeHttps(
  to: Endpoint,
  { caPem }: TlsCredentials,
  clock: Clock,
): Promise<ServerFacts> {
  const { promise, resolve } = Promise.withResolvers<Omit<ServerFacts, 'port'>>();
  const asked = request({
    host: to.host,
    port: to.port,
    path: '/health',
    ca: caPem,
    // What is wrong with its certificate is one of the questions; its address is not in all of them.
    rejectUnauthorized: false,
    checkServerIdentity: () => undefined,
    agent: false,
    timeout: serverMs,
  });
  asked.once('response', (response) => {
    const { socket, headers } = response;
    const date = Date.parse(headers.date ?? '');
    const clockAheadMs = Number.isNaN(date) ? null : date + halfSecondMs - clock.wallNow();
    const error = socket instanceof TLSSocket ? socket.authorizationError : null;
    const problem = error ? `its certificate is not accepted (${String(error)})` : null;
    resolve({ problem, clockAheadMs });
    response.destroy();
  });
  asked.once('timeout', () => resolve({ problem: 'no answer', clockAheadMs: null }));
  asked.once('error', (error) =>
    resolve({ problem: toMusterError(error).message, clockAheadMs: null }),
  );
  asked.end();
  const facts = await promise;
  asked.destroy();
  return { port: to.port, ...facts };
}
