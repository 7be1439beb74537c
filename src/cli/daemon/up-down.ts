/** Handlers for `muster up`, `down`, `restart` and `leave`, and the welcome message. */

import { existsSync } from 'node:fs';
import { readFile, stat } from 'node:fs/promises';
import { join as joinPath } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { defaultLoginName } from '../../client/connect.ts';
import { findLocalNode } from '../../client/local-node.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import type { SigninLinkView } from '../../cluster/accounts/api/sessions.ts';
import type { JoinCodeView } from '../../cluster/membership/enrolment/api.ts';
import type { ShutdownView } from '../../core/nodes/api/local-node.ts';
import { stopAllMsMax } from '../../core/worker/model/stop-order.ts';
import type { DaemonReport } from '../../daemon/model/start-report.ts';
import { defaultTiming } from '../../domain/tasks/timing.ts';
import { membershipPath, rootHome } from '../../lib/data-directory.ts';
import { errorText, MusterError, reworded, succeeds, toMusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import { runtimeFlags } from '../../lib/subprocess.ts';
import { type Cli, commandName } from '../cli.ts';
import { digitsText } from '../nodes/views.ts';
import { whileNoting } from '../progress.ts';
import { confirmRemoval, type RemovalFlags } from '../removal.ts';
import { fromNow } from '../render/column.ts';
import { requestConsent } from './consent.ts';
import { daemonArguments, startInBackground } from './launch.ts';
import { linkRejection, warnIfRejected } from './link-rejection.ts';
import { findSurvivors, type Survivor, survivorsText } from './survivors.ts';

type Arguments = readonly string[];
type StartOptions = Readonly<Record<string, unknown>> & {
  readonly detach?: boolean;
  readonly welcome?: boolean;
};

const upTimeoutMs = 120_000;
const downTimeoutMs = 30_000;
const survivorExitMsMax = 5000;
const pollMs = 50;
/** Lock file that identifies the daemon using the data directory; see `lockDataDirectory`. */
const lockName = 'muster.pid';

export async function up(cli: Cli, _: Arguments, options: StartOptions): Promise<number> {
  // Never delete the record here: a compromised daemon can delete the membership, and then wait for a reboot.
  if (
    (await cli.daemonCode.config()).isLentMachine(cli.home) &&
    !existsSync(membershipPath(cli.home))
  )
    throw new MusterError('CONFLICT', 'this machine is lent, and has not joined a cluster', {
      suggestion: `run muster join; to create a cluster instead, delete ${joinPath(cli.home, 'lent')}`,
    });
  rejectSecondNode(cli);
  await (await cli.daemonCode.config()).assertDataFormat(cli.home);
  const trial = options.welcome && !options.detach ? ['--trial'] : [];
  const plan = { args: [...daemonArguments(options), ...trial], timeoutMs: upTimeoutMs };
  await requestConsent(cli, plan.args);
  if (options.detach && (await startAsService(cli, options))) return 0;
  const started = startNode(cli, options, plan);
  if (!options.detach) return started;
  return await started.catch((error: unknown) => succeedIfRunning(cli, error));
}

/**
 * Starts a stopped node through its systemd unit, which would fail while another daemon has the data
 * directory. Resolves with false if the unit does not apply.
 */
async function startAsService(cli: Cli, options: StartOptions): Promise<boolean> {
  const systemctl = await (await import('../install/system-service.ts')).serviceManager(cli);
  if (systemctl === undefined) return false;
  // A cluster that the service creates would name its first admin root.
  const membership = await readLocalMembership(cli).catch(() => null);
  const daemon = await daemonOf(joinPath(cli.home, lockName)).catch(() => undefined);
  if (membership === null || daemon !== undefined) return false;
  const variables = Object.entries({ ...cli.env, ...secretsOf(options) });
  const settings = [
    ...daemonArguments(options).filter((word) => word.startsWith('--')),
    ...(await settingsAmong(variables.map(([name, value = '']) => `${name}=${value}`))),
  ];
  const stop = downCommand();
  if (settings.length > 0) {
    const muster = `${cli.env['SUDO_USER'] ? 'sudo ' : ''}${commandName()} system`;
    await cli.note(
      `starting outside systemd, because the service would ignore ${settings.join(', ')}; to return to it, run: ${muster} system down && ${muster} system up --detach`,
    );
    return false;
  }
  // Unlike a start, a restart also works before systemd has noticed the exit of the previous daemon.
  await systemctl.restart();
  await showWelcome(cli, {
    node: membership.node.name,
    invite: options.welcome === true,
    isCreated: false,
    isPrivate: true,
    stop,
    warning: undefined,
  });
  await cli.note('started the systemd service');
  return true;
}

/**
 * Throws if an ordinary user is about to create a node on a machine where root already has one. The
 * second node would form a separate cluster, and the user's later commands would go to it instead
 * of root's node.
 */
function rejectSecondNode({ env, home }: Cli): void {
  const isRoot = process.getuid?.() === 0;
  if (isRoot || env['MUSTER_HOME'] || existsSync(membershipPath(home))) return;
  if (!existsSync(rootHome)) return;
  throw new MusterError('CONFLICT', 'root already has a node on this machine', {
    details: `that node uses ${rootHome}; starting your own node would create a separate cluster`,
    suggestion:
      'sign in to its cluster with `muster login`, start it with `sudo muster system up --detach`, or set MUSTER_HOME to run your own',
  });
}

/** In a project's directory, a plain `down` would stop the project. */
const downCommand = () => `${commandName()} system down`;

/** Makes `up --detach` idempotent for scripts: succeeds if the node is already running. */
async function succeedIfRunning(cli: Cli, error: unknown): Promise<number> {
  if (toMusterError(error).code !== 'CONFLICT') throw error;
  const client = await cli.localClient();
  // The local node serves this endpoint without the controller.
  const isUp = await succeeds(client.request('GET /members'));
  const membership = await readLocalMembership(cli);
  // No node is running, so the CONFLICT error has another cause.
  if (!isUp || membership === null) throw error;
  const hint = `to apply different flags, first run: ${downCommand()}`;
  await cli.note(`node ${printable(membership.node.name)} is already running; ${hint}`);
  await warnIfRejected(cli);
  return 0;
}

/** The fields of the node's membership file that commands read. */
export interface Membership {
  readonly ca_pem: string;
  readonly node: { readonly id: string; readonly name: string };
  readonly controllers?: readonly { readonly node_id: string }[];
}

/** Reads the local node's membership file. Returns null if there is none. */
export async function readLocalMembership({ home }: Cli): Promise<Membership | null> {
  const text = await readFile(membershipPath(home), 'utf8').catch(() => null);
  // The daemon wrote this file, in a directory that only this user can write to.
  return text === null ? null : (JSON.parse(text) as Membership);
}

/** Starts the local node in this process or, with `--detach`, in a background process. */
export async function startNode(
  cli: Cli,
  options: StartOptions,
  plan: { readonly args: readonly string[]; readonly timeoutMs: number; readonly join?: string },
): Promise<number> {
  const { args, timeoutMs } = plan;
  const secrets = secretsOf(options, plan.join);
  let created = false;
  let node = '';
  let warning: string | undefined;
  const onReport = (report: DaemonReport): void => {
    if ('digits' in report) printVerificationCode(cli, report);
    if ('request' in report) printJoinRequest(cli, report.request);
    if ('ready' in report) ({ created, node, warning } = report);
  };
  const welcome = async (stop: string): Promise<void> => {
    // A node that root started in the foreground has given up root, and with it any home directory.
    if (created && cli.env['HOME'] !== '/') {
      const { ensureOwnerLogin } = await import('../accounts/login.ts');
      await ensureOwnerLogin(cli).catch((error: unknown) =>
        cli.note(`no login was saved, so commands use the node's socket: ${errorText(error)}`),
      );
    }
    await showWelcome(cli, {
      node,
      invite: options.welcome === true || created,
      isCreated: created,
      // Output that is not a terminal is private only with --detach. In the foreground, it may be a
      // log, such as that of a container.
      isPrivate: options.detach === true || cli.out.isTty,
      stop,
      warning,
    });
    // Without this note, a later `muster up` would unexpectedly listen on all addresses.
    const unsaved = args.filter((word) => /^--(bind|advertise|[a-z]+-port)$/.test(word));
    if (unsaved.length > 0) {
      await cli.note(
        `not saved for the next start: ${unsaved.join(', ')}; permanent settings belong in ${joinPath(cli.home, 'muster.toml')}`,
      );
    }
  };

  // A node that joins may wait for approval, which it reports itself.
  const isWatched = plan.join === undefined && (cli.err.isTty || options.welcome === true);
  const whileStarting = <Result>(step: Promise<Result>) =>
    isWatched ? whileNoting(cli, 'still starting the node', step) : step;

  if (options.detach) {
    const { home } = cli;
    const background = { args, timeoutMs, secrets, home, detached: true, onReport };
    const { child, logPath } = await whileStarting(startInBackground(cli, background));
    child.unref();
    await welcome(downCommand());
    await cli.note(`log: ${logPath}`);
    return 0;
  }
  Object.assign(process.env, secrets);
  if (process.getuid?.() === 0) {
    // `dropPrivileges` runs this command again as an unprivileged user. Pass on the command's name,
    // so that the hints printed by that run use the same name.
    process.env['MUSTER_COMMAND_NAME'] = commandName();
    await whileStarting((await cli.daemonCode.root()).dropPrivileges(args, process.argv.slice(2)));
  }
  const stop = options.welcome ? 'Ctrl-C' : 'Ctrl-C  (tasks and services keep running)';
  const welcomed = Promise.withResolvers<void>();
  const running = cli.daemonCode.daemon().then((daemon) =>
    daemon.main(args, (report) => {
      onReport(report);
      // The node keeps running even if the welcome message fails.
      if ('ready' in report)
        welcomed.resolve(welcome(stop).catch((error: unknown) => printFailure(cli, error)));
    }),
  );
  await whileStarting(Promise.race([running, welcomed.promise]));
  return await running;
}

/**
 * Returns the secrets as environment variables for the daemon. They cannot be arguments, which all
 * users of the machine can see.
 */
function secretsOf({ gossipKey }: StartOptions, target?: string): Record<string, string> {
  return {
    ...(target === undefined ? {} : { MUSTER_JOIN: target }),
    ...(typeof gossipKey === 'string' ? { MUSTER_GOSSIP_KEY: gossipKey } : {}),
  };
}

export function printVerificationCode(
  cli: Cli,
  { digits, cluster }: { digits: string; cluster: string },
): void {
  const text =
    `Requested to join cluster ${printable(cluster)}. On one of its nodes, compare the digits and approve:\n\n` +
    `  ${digitsText(digits)}    ${commandName()} nodes approve\n`;
  cli.err.write(`${text}\n`).catch(() => {});
}

type Request = Extract<DaemonReport, { request: unknown }>['request'];

function printJoinRequest(cli: Cli, { name, address, digits }: Request): void {
  const machine = `${printable(name)} at ${printable(address)}`;
  const text = `${machine} requests to join, with verification digits ${digitsText(digits)}`;
  cli.err.write(`${text}:  ${commandName()} nodes approve ${printable(name)}\n`).catch(() => {});
}

function printFailure(cli: Cli, error: unknown): void {
  cli.err.write(`${toMusterError(error).message}\n`).catch(() => {});
}

interface DownOptions {
  readonly killTasks?: boolean;
  readonly stopTasks?: boolean;
  readonly timeout?: number;
}

export async function down(cli: Cli, _: Arguments, options: DownOptions): Promise<void> {
  const wasRunning = (await daemonOf(joinPath(cli.home, lockName))) !== undefined;
  const summary = await stopDaemon(cli, options).catch((error: unknown) => {
    if (toMusterError(error).code !== 'UNAVAILABLE') throw error;
    return stopSurvivors(cli, options, error, wasRunning);
  });
  await cli.note(['the node is down', ...summary].join('; '));
}

/** Returns clauses about what still runs afterwards. Rejects with UNAVAILABLE if no daemon responds. */
async function stopDaemon(cli: Cli, options: DownOptions): Promise<readonly string[]> {
  const client = await cli.localClient();
  const lockPath = joinPath(cli.home, lockName);
  const daemon = await daemonOf(lockPath);
  resume(daemon);
  const running = await client.request('POST /node/shutdown', {
    kill_tasks: options.killTasks === true,
    ...(options.stopTasks && { stop_tasks: true }),
  });
  const timeoutMs = options.timeout ?? downTimeoutMs + (options.stopTasks ? stopAllMsMax : 0);
  await whileNoting(cli, 'still stopping', waitForExit(lockPath, daemon, timeoutMs));
  if (running.tasks_left_running > 0 && !options.killTasks)
    return [...leftRunning(running), stopHint()];
  // Idle runners, and servers that were ended, exit shortly after the daemon.
  const isExiting = ({ kind }: Survivor) => kind === 'workloads' || options.killTasks;
  const deadline = performance.now() + survivorExitMsMax;
  let survivors = await findSurvivors(cli);
  while (survivors.some(isExiting) && performance.now() < deadline) {
    await delay(pollMs);
    survivors = await findSurvivors(cli);
  }
  return survivors.length === 0 ? [] : [survivorsText(survivors), stopHint()];
}

/**
 * Handles `down` for a node without a daemon. Only a daemon can stop containers in order and release their
 * mounts, so either flag starts one for that purpose.
 * @param error Why the daemon could not be reached.
 * @param wasRunning Whether a daemon ran when the command began. It can exit before its response arrives.
 */
async function stopSurvivors(
  cli: Cli,
  options: DownOptions,
  error: unknown,
  wasRunning: boolean,
): Promise<readonly string[]> {
  if ((await daemonOf(joinPath(cli.home, lockName))) !== undefined)
    throw reworded(error, { suggestion: 'the node is starting or stopping; try again shortly' });
  const survivors = await findSurvivors(cli);
  if (survivors.length === 0) {
    if (wasRunning) return [];
    const suggestion = 'there is nothing to stop; if a node should be running, check MUSTER_HOME';
    throw reworded(error, { suggestion });
  }
  // Without its membership, a daemon would create a new cluster.
  if (!existsSync(membershipPath(cli.home))) {
    const suggestion = `${survivorsText(survivors)}, but its data directory cannot be read; use sudo, or run: kill ${survivors.map(({ pid }) => pid).join(' ')}`;
    throw reworded(error, { suggestion });
  }
  if (!options.stopTasks && !options.killTasks) return [survivorsText(survivors), stopHint()];
  await cli.note(`the daemon has exited, but ${survivorsText(survivors)}; stopping everything …`);
  const { home } = cli;
  const args = await (await cli.daemonCode.commands()).lastListenerArguments(home);
  const plan = { home, args, timeoutMs: upTimeoutMs, detached: true, onReport() {} };
  const { child } = await whileNoting(cli, 'still stopping', startInBackground(cli, plan));
  child.unref();
  return await stopDaemon(cli, { ...options, killTasks: true });
}

const stopHint = () => `stop everything with: ${downCommand()} --stop-tasks --kill-tasks`;

export async function restart(
  cli: Cli,
  _: Arguments,
  options: { timeout?: number },
): Promise<void> {
  // A node that could not start again must keep running.
  await (await cli.daemonCode.config()).assertDataFormat(cli.home);
  const client = await cli.localClient();
  const lockPath = joinPath(cli.home, lockName);
  const daemon = await daemonOf(lockPath);
  const lockedAt = async () => (await stat(lockPath).catch(() => undefined))?.mtimeMs;
  const before = await lockedAt();
  resume(daemon);
  await client.request('POST /node/restart').catch((error: unknown) => {
    if (toMusterError(error).code !== 'UNAVAILABLE') throw error;
    throw reworded(error, { suggestion: `start the node with: ${commandName()} up` });
  });
  const deadline = performance.now() + (options.timeout ?? upTimeoutMs);
  const suggestion = `check the node's log: journalctl -u muster under systemd, or else ${joinPath(cli.home, 'logs', 'muster.log')}`;
  // The daemon keeps its pid across a restart, so detect the restart by the rewritten lock file.
  while ((await lockedAt()) === before || !(await succeeds(client.request('GET /node/ready')))) {
    if (daemon !== undefined && !(await isRunning(daemon)))
      throw new MusterError('UNAVAILABLE', 'the node stopped, and failed to start', { suggestion });
    if (performance.now() > deadline)
      throw new MusterError('TIMEOUT', 'timed out waiting for the node to restart', { suggestion });
    await delay(pollMs);
  }
  await cli.note('the node has restarted');
  await warnIfRejected(cli);
}

const unknownRemoval = { loses: [], stops: [], remains: [], loss_id: '' };

export async function leave(
  cli: Cli,
  _: Arguments,
  options: RemovalFlags & { force?: boolean },
): Promise<number> {
  const client = await cli.localClient();
  const lockPath = joinPath(cli.home, lockName);
  const daemon = await daemonOf(lockPath);
  resume(daemon);
  const removal = await client.request('GET /node/removal').catch(() => undefined);
  const isLent = (await client.request('GET /node/lending').catch(() => undefined))?.is_lent;
  const flags = { ...options, acceptLoss: options.acceptLoss === true || isLent === true };
  const unchecked = removal ? '' : ' The controller did not report whether data exists only here.';
  const question = `Remove this machine from its cluster? Its keys will be deleted.${unchecked}`;
  const acceptance = await confirmRemoval(cli, removal ?? unknownRemoval, flags, question);
  if (acceptance === null) return 1;
  const left = await client.request('POST /node/leave', {
    force: options.force === true,
    ...acceptance,
  });
  await waitForExit(lockPath, daemon, downTimeoutMs);
  await cli.note(`this machine has left the cluster ${printable(left.cluster)}`);
  if (!left.is_removed) {
    await cli.note(
      `the controller was unreachable; on a remaining node, run: ${commandName()} nodes remove NAME`,
    );
  }
  return 0;
}

interface DaemonProcess {
  readonly pid: number;
  /** Start time in clock ticks since boot, which guards against PID reuse. */
  readonly startTicks: number;
}

/**
 * Identifies the daemon's process; call this before requesting shutdown. Returns undefined if the
 * process is not visible, for example from another container.
 */
async function daemonOf(lockPath: string): Promise<DaemonProcess | undefined> {
  const text = await readFile(lockPath, 'utf8').catch(() => undefined);
  if (text === undefined) return undefined;
  // The daemon wrote this file, in a directory that only this user can write to.
  const daemon = JSON.parse(text) as DaemonProcess;
  return (await isRunning(daemon)) ? daemon : undefined;
}

/** Waits for a daemon that is shutting down, if there is one. Rejects with TIMEOUT. */
export async function untilDaemonExits(home: string): Promise<void> {
  const lockPath = joinPath(home, lockName);
  const daemon = await daemonOf(lockPath).catch(() => undefined);
  if (daemon !== undefined) await waitForExit(lockPath, daemon, downTimeoutMs);
}

/** Names the flags and environment variables that configure the running daemon, apart from its saved name. */
export async function unsavedSettings(home: string): Promise<readonly string[]> {
  const daemon = await daemonOf(joinPath(home, lockName));
  if (daemon === undefined) return [];
  const read = (name: string) => readFile(`/proc/${daemon.pid}/${name}`, 'utf8');
  return await settingsAmong(`${await read('cmdline')}${await read('environ')}`.split('\0'));
}

/** @param words Arguments, and environment variables as `NAME=VALUE`. */
async function settingsAmong(words: readonly string[]): Promise<readonly string[]> {
  const { loadConfig } = await import('../../platform/config/model/config.ts');
  const isSetting = (name: string, value: string) =>
    !isDeepStrictEqual(
      loadConfig({ flags: {}, env: { [name]: value }, file: null }),
      loadConfig({ flags: {}, env: {}, file: null }),
    );
  return words.flatMap((word) => {
    const [, name = '', value = ''] = /^([^=]*)=?(.*)/s.exec(word) ?? [];
    if (name === 'MUSTER_NAME' || runtimeFlags.includes(word)) return [];
    const isFlag = /^--(bind|advertise|reach|config|(no-)?gossip-\w+|\w+-port)$/.test(name);
    return isFlag || (name.startsWith('MUSTER_') && isSetting(name, value)) ? [name] : [];
  });
}

/** Sends SIGCONT in case the daemon was suspended with SIGSTOP and cannot receive the request. */
function resume(daemon: DaemonProcess | undefined): void {
  try {
    if (daemon !== undefined) process.kill(daemon.pid, 'SIGCONT');
  } catch {
    // The daemon belongs to another user who shares its socket, or it has just exited.
  }
}

/**
 * Waits until the daemon has exited and its data directory is free. If the process is not visible,
 * waits for the lock file, which the daemon removes last (and cannot remove on a read-only disk).
 */
async function waitForExit(
  lockPath: string,
  daemon: DaemonProcess | undefined,
  timeoutMs: number,
): Promise<void> {
  const deadline = performance.now() + timeoutMs;
  while (await (daemon === undefined ? succeeds(stat(lockPath)) : isRunning(daemon))) {
    if (performance.now() > deadline) {
      throw new MusterError('TIMEOUT', 'timed out waiting for the node to stop', {
        details: daemon === undefined ? `${lockPath} still exists` : `process ${daemon.pid}`,
        suggestion: 'wait a little longer, or check its log: muster logs',
      });
    }
    await delay(pollMs);
  }
}

/** Whether the process is running. A zombie counts as exited. */
async function isRunning({ pid, startTicks }: DaemonProcess): Promise<boolean> {
  const line = await readFile(`/proc/${pid}/stat`, 'latin1').catch(() => '');
  // The command name in parentheses may contain anything. Field 3 is the state and 22 the start
  // time.
  const fields = line.slice(line.lastIndexOf(')') + 2).split(' ');
  return Number(fields[19]) === startTicks && fields[0] !== 'Z' && fields[0] !== 'X';
}

/** Describes what happens to the tasks of a stopped node, as a list of clauses. */
export function leftRunning({
  tasks_left_running: left,
  exclusive_tasks: exclusive = 0,
}: ShutdownView): readonly string[] {
  if (left === 0) return [];
  const subject = left === 1 ? '1 task keeps' : `${left} tasks keep`;
  const summary = `${subject} running; reattach with: ${commandName()} up`;
  if (exclusive === 0) return [summary];
  return [
    summary,
    `${exclusive} exclusive ${exclusive === 1 ? 'task is' : 'tasks are'} stopped and rescheduled unless the node is back within ${defaultTiming.leaseMs / 1000} s (Slurm jobs: 5 min by default)`,
  ];
}

/** The content of the message printed when a node has started. */
interface Welcome {
  /** The node's name. */
  readonly node: string;
  /** The cluster's name, or null if the controller is unreachable. */
  readonly cluster: string | null;
  /** Set if the user has no login for the cluster of a worker. */
  readonly isSignedOut?: boolean;
  /** The features that `muster setup` would add. */
  readonly unavailable?: readonly string[];
  readonly signin?: SigninLinkView;
  readonly join?: JoinCodeView;
  /** Set for a new cluster. Null if the key is not shown. */
  readonly recovery_key?: string | null;
  /** Reasons why some fields are missing. The node is running regardless. */
  readonly problems: readonly string[];
}

/** Collects whatever welcome information is available. Rejects only with INTERNAL. */
export async function gatherWelcome(
  client: MusterClient,
  node: string,
  invite: boolean,
): Promise<Welcome> {
  const problems = new Set<string>();
  /** Returns undefined if the request is not permitted or currently fails. */
  const ifPossible = async <T>(request: Promise<T>): Promise<T | undefined> => {
    try {
      return await request;
    } catch (error) {
      if (!(error instanceof MusterError) || error.code === 'INTERNAL') throw error;
      if (error.code !== 'PERMISSION_DENIED' && error.reason?.code !== 'not_signed_in')
        problems.add(error.message);
      return undefined;
    }
  };
  const cluster = (await ifPossible(client.request('GET /cluster')))?.name ?? null;
  const signin = invite ? await ifPossible(client.request('POST /signin-links')) : undefined;
  const join = invite ? await ifPossible(client.request('POST /join/codes')) : undefined;
  const invitation = { ...(signin && { signin }), ...(join && { join }) };
  return { node, cluster, ...invitation, problems: [...problems] };
}

async function unavailableFeatures(client: MusterClient): Promise<readonly string[]> {
  const test = await client.request('GET /node/self-test').catch(() => null);
  if (test === null || process.platform !== 'linux') return [];
  const { isolation_levels: levels, network_features: network, oci_features: oci } = test;
  return [
    ...(levels.includes('sandbox') ? [] : ['the sandbox']),
    ...([...levels, ...oci].includes('container') ? [] : ['containers']),
    ...(network.includes('ports') ? [] : ['private networks for services']),
    ...(network.includes('projects') || network.includes('engine') ? [] : ['Compose projects']),
  ];
}

/** Formats the welcome message as labelled links and commands. */
export function welcomeText(
  {
    node,
    cluster,
    isSignedOut,
    signin,
    join,
    recovery_key: recoveryKey,
    problems,
    unavailable = [],
  }: Welcome,
  stop: string,
  wallNow: number,
): string {
  const valid = (iso: string) => `(single use, expires ${fromNow(iso, wallNow)})`;
  const lines: [name: string, text: string][] = [];
  if (signin) lines.push(['Console', `${signin.url}  ${valid(signin.expires_at)}`]);
  if (join) {
    lines.push(
      ['Join', `${join.command}  ${valid(join.expires_at)}`],
      [
        '',
        `for a machine without Muster, or another person's, see: ${commandName()} nodes invite --help`,
      ],
    );
  }
  if (recoveryKey !== undefined) {
    lines.push(
      ['Recovery', recoveryKey ?? `${commandName()} recovery-key show`],
      ['', 'keep the recovery key outside the cluster; it decrypts the automatic backups'],
    );
  }
  const status = `${commandName()} status`;
  if (isSignedOut)
    lines.push([
      'Sign in',
      `${commandName()} login  (or paste an invitation from: muster users invite)`,
    ]);
  else lines.push(['Try', `${commandName()} run -- uname -a`], ['', status]);
  if (join) lines.push(['Demo', `${commandName()} lab --demo  (three nodes on this machine)`]);
  if (unavailable.length > 0)
    lines.push(['Setup', `sudo ${commandName()} setup  (adds ${unavailable.join(', ')})`]);
  lines.push(['Stop', stop]);
  for (const problem of problems) lines.push(['Warning', problem]);
  const title =
    cluster === null ? `Node ${node} is up.` : `Node ${node} of cluster ${cluster} is up.`;
  const body = lines.map(([name, text]) => `  ${name.padEnd(8)} ${printable(text)}`);
  return `${printable(title)}\n\n${body.join('\n')}\n`;
}

/**
 * Prints the welcome message with next steps.
 * @param options `node` is the node's name; `invite` adds a sign-in link and a join code.
 */
async function showWelcome(
  cli: Cli,
  options: {
    readonly node: string;
    readonly invite: boolean;
    readonly isCreated: boolean;
    readonly isPrivate: boolean;
    readonly stop: string;
    readonly warning: string | undefined;
  },
): Promise<void> {
  if (cli.quiet) return;
  const client = await cli.localClient();
  const found = await gatherWelcome(client, options.node, options.invite);
  const shown =
    options.isCreated && options.isPrivate
      ? await client.request('POST /recovery-key').catch(() => null)
      : null;
  const recovery = options.isCreated && { recovery_key: shown?.recovery_key ?? null };
  const { warning } = options;
  const rejection = await linkRejection(cli);
  // Requests through a rejected node fail for the same reason.
  const others = rejection === undefined ? found.problems : [rejection];
  const problems = warning === undefined ? others : [warning, ...others];
  const local = findLocalNode(cli.env, process.getuid?.());
  const worker = local?.is_controller === false && {
    cluster: local.cluster.name,
    isSignedOut: defaultLoginName(cli.env, local) === undefined,
  };
  const welcome = { ...found, ...worker, ...recovery, problems };
  if (cli.format === 'table') {
    const unavailable = await unavailableFeatures(client);
    return cli.out.write(welcomeText({ ...welcome, unavailable }, options.stop, Date.now()));
  }
  await cli.writeJson(welcome);
}
