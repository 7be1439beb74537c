import { existsSync } from 'node:fs';
import { readFile, stat } from 'node:fs/promises';
import { join as joinPath } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { SigninLinkView } from '../../accounts/api/sessions.ts';
import { type Cli, commandName } from '../../cli/cli.ts';
import { confirm } from '../../cli/prompt.ts';
import { fromNow } from '../../cli/render/column.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import type { JoinCodeView } from '../../cluster/enrolment/api.ts';
import { digitsText } from '../../cluster/nodes/cli/views.ts';
import { membershipPath, rootHome } from '../../lib/data-directory.ts';
import { MusterError, reworded, succeeds, toMusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import { defaultTiming } from '../../tasks/model/timing.ts';
import type { ShutdownView } from '../api.ts';
import type { DaemonReport } from '../model/start-report.ts';
import { daemonArguments, startInBackground } from './launch.ts';

type Arguments = readonly string[];
type StartOptions = Readonly<Record<string, unknown>> & {
  readonly detach?: boolean;
  readonly welcome?: boolean;
};

const upTimeoutMs = 120_000;
const downTimeoutMs = 30_000;
const pollMs = 50;
/** Which daemon uses the home; see `lockHome`. */
const lockName = 'muster.pid';

export async function up(cli: Cli, _: Arguments, options: StartOptions): Promise<number> {
  refuseBesideRoot(cli);
  const plan = { args: daemonArguments(options), timeoutMs: upTimeoutMs };
  const started = startNode(cli, options, plan);
  if (!options.detach) return started;
  return await started.catch((error: unknown) => unlessUp(cli, error));
}

/** A second node would make a cluster of its own, or leave a folder that goes before the node of root. */
function refuseBesideRoot({ env, home }: Cli): void {
  const isRoot = process.getuid?.() === 0;
  if (isRoot || env['MUSTER_HOME'] || existsSync(membershipPath(home))) return;
  if (!existsSync(rootHome)) return;
  throw new MusterError('CONFLICT', 'root has a node on this machine', {
    details: `it is in ${rootHome}; one of yours would be another cluster`,
    suggestion:
      'use that one, with sudo or by its socket_group; for one of your own set MUSTER_HOME',
  });
}

/** Whoever wants a node to run here has one: scripts say it again and again. */
async function unlessUp(cli: Cli, error: unknown): Promise<number> {
  if (toMusterError(error).code !== 'CONFLICT') throw error;
  const client = await cli.localClient();
  // Answered by this node itself.
  const isUp = await succeeds(client.request('GET /members'));
  const own = await ownMembership(cli);
  // Something else is in the way.
  if (!isUp || own === null) throw error;
  const how = `other flags count after: ${commandName()} down`;
  await cli.note(`node ${printable(own.node.name)} is up already, as it was started; ${how}`);
  return 0;
}

/** What commands read of the file that makes the node a member. */
export interface Membership {
  readonly ca_pem: string;
  readonly node: { readonly id: string; readonly name: string };
}

/** Null: there is no node. */
export async function ownMembership({ home }: Cli): Promise<Membership | null> {
  const text = await readFile(membershipPath(home), 'utf8').catch(() => null);
  // The daemon wrote it, in a folder that only this user may write to.
  return text === null ? null : (JSON.parse(text) as Membership);
}

/** Starts the node here, in this process or, with `--detach`, in one of its own. */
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
    if ('digits' in report) tellDigits(cli, report);
    if ('request' in report) tellRequest(cli, report.request);
    if ('ready' in report) ({ created, node, warning } = report);
  };
  const welcome = (stop: string): Promise<void> =>
    showWelcome(cli, { node, invite: options.welcome === true || created, stop, warning });

  if (options.detach) {
    const { home } = cli;
    const background = { args, timeoutMs, secrets, home, detached: true, onReport };
    const { child, logPath } = await startInBackground(cli, background);
    child.unref();
    await welcome(`${commandName()} down`);
    await cli.note(`log: ${logPath}`);
    return 0;
  }
  Object.assign(process.env, secrets);
  const daemon = await cli.daemonCode.daemon();
  return daemon.main(args, (report) => {
    onReport(report);
    // A node is up whether or not it could be greeted.
    if ('ready' in report) welcome('Ctrl-C').catch((error: unknown) => tellFailure(cli, error));
  });
}

/** What the daemon gets in its environment, as its arguments are shown to every user. */
function secretsOf({ gossipKey }: StartOptions, target?: string): Record<string, string> {
  return {
    ...(target === undefined ? {} : { MUSTER_JOIN: target }),
    ...(typeof gossipKey === 'string' ? { MUSTER_GOSSIP_KEY: gossipKey } : {}),
  };
}

function tellDigits(cli: Cli, { digits, cluster }: { digits: string; cluster: string }): void {
  const text =
    `Asked cluster ${printable(cluster)} to be let in. There, compare these digits and approve:\n\n` +
    `  ${digitsText(digits)}    ${commandName()} nodes approve\n`;
  cli.err.write(`${text}\n`).catch(() => {});
}

type Request = Extract<DaemonReport, { request: unknown }>['request'];

function tellRequest(cli: Cli, { name, address, digits }: Request): void {
  const who = `${printable(name)} at ${printable(address)}`;
  const text = `${who} asks to be let in, and shows the digits ${digitsText(digits)}`;
  cli.err.write(`${text}:  ${commandName()} nodes approve ${printable(name)}\n`).catch(() => {});
}

function tellFailure(cli: Cli, error: unknown): void {
  cli.err.write(`${toMusterError(error).message}\n`).catch(() => {});
}

export async function down(
  cli: Cli,
  _: Arguments,
  options: { killTasks?: boolean; timeout?: number },
): Promise<void> {
  const client = await cli.localClient();
  const killTasks = options.killTasks === true;
  const lockPath = joinPath(cli.home, lockName);
  const daemon = await daemonOf(lockPath);
  wake(daemon);
  const running = await client
    .request('POST /node/shutdown', { kill_tasks: killTasks })
    .catch(nothingToStop);
  await waitUntilGone(lockPath, daemon, options.timeout ?? downTimeoutMs);
  await cli.note(['the node is down', ...leftRunning(running)].join('; '));
}

export async function leave(
  cli: Cli,
  _: Arguments,
  options: { force?: boolean; yes?: boolean },
): Promise<number> {
  const client = await cli.localClient();
  const question = 'Take this machine out of its cluster? Its keys are deleted.';
  if (!options.yes && !(await confirm(cli, question, true))) return 1;
  const lockPath = joinPath(cli.home, lockName);
  const daemon = await daemonOf(lockPath);
  wake(daemon);
  const left = await client.request('POST /node/leave', { force: options.force === true });
  await waitUntilGone(lockPath, daemon, downTimeoutMs);
  await cli.note(`this machine has left the cluster ${printable(left.cluster)}`);
  if (!left.is_removed) {
    await cli.note(`no controller could be told; there: ${commandName()} nodes remove NAME`);
  }
  return 0;
}

function nothingToStop(error: unknown): never {
  if (toMusterError(error).code !== 'UNAVAILABLE') throw error;
  const suggestion = 'there is nothing to stop; if there should be, check MUSTER_HOME';
  throw reworded(error, { suggestion });
}

interface DaemonProcess {
  readonly pid: number;
  /** When it started, in the kernel's ticks since boot: a pid alone is used again. */
  readonly startTicks: number;
}

/** To be called before it is asked to stop. Undefined where it is not seen, as from another container. */
async function daemonOf(lockPath: string): Promise<DaemonProcess | undefined> {
  const text = await readFile(lockPath, 'utf8').catch(() => undefined);
  if (text === undefined) return undefined;
  // The daemon wrote it, in a folder that only this user may write to.
  const daemon = JSON.parse(text) as DaemonProcess;
  return (await runs(daemon)) ? daemon : undefined;
}

/** Lets it go on if somebody has stopped it (SIGSTOP): it would hear nothing. */
function wake(daemon: DaemonProcess | undefined): void {
  try {
    if (daemon !== undefined) process.kill(daemon.pid, 'SIGCONT');
  } catch {
    // It is somebody else's, who has lent its socket, or has just ended.
  }
}

/**
 * Before the process ends, the folder is free for the next one. Of one that is not seen the lock tells, which
 * goes last; on a disk that has become read-only it stays.
 */
async function waitUntilGone(
  lockPath: string,
  daemon: DaemonProcess | undefined,
  timeoutMs: number,
): Promise<void> {
  const deadline = performance.now() + timeoutMs;
  while (await (daemon === undefined ? succeeds(stat(lockPath)) : runs(daemon))) {
    if (performance.now() > deadline) {
      throw new MusterError('TIMEOUT', 'the node has not ended yet', {
        details: daemon === undefined ? `${lockPath} is still there` : `process ${daemon.pid}`,
        suggestion: 'wait a little, or see its log',
      });
    }
    await delay(pollMs);
  }
}

/** A zombie has ended, whether or not anybody has taken note. */
async function runs({ pid, startTicks }: DaemonProcess): Promise<boolean> {
  const line = await readFile(`/proc/${pid}/stat`, 'latin1').catch(() => '');
  // The name in parentheses may hold anything; the third field is the state, the 22nd the start.
  const fields = line.slice(line.lastIndexOf(')') + 2).split(' ');
  return Number(fields[19]) === startTicks && fields[0] !== 'Z' && fields[0] !== 'X';
}

/** What becomes of the tasks of a node that was stopped, in so many parts of a sentence. */
export function leftRunning({
  tasks_left_running: left,
  exclusive_tasks: exclusive = 0,
}: ShutdownView): readonly string[] {
  if (left === 0) return [];
  const many = left === 1 ? '1 task keeps' : `${left} tasks keep`;
  const going = `${many} running, to be taken up again by: ${commandName()} up`;
  if (exclusive === 0) return [going];
  const whose = exclusive === left ? 'exclusive' : `${exclusive} of them exclusive`;
  const leaseS = defaultTiming.leaseMs / 1000;
  return [going, `${whose}: without that, ended after ${leaseS} s and started anew`];
}

/** What a node that came up says of itself. */
interface Welcome {
  /** Its name. */
  readonly node: string;
  /** Null while no controller can tell. */
  readonly cluster: string | null;
  readonly signin?: SigninLinkView;
  readonly join?: JoinCodeView;
  /** Why something is missing: the node is up all the same. */
  readonly problems: readonly string[];
}

/** What can be had now. Rejects with INTERNAL only. */
export async function gatherWelcome(
  client: MusterClient,
  node: string,
  invite: boolean,
): Promise<Welcome> {
  const problems = new Set<string>();
  /** Undefined where this user may not have it, or nobody can now. */
  const ifPossible = async <T>(asked: Promise<T>): Promise<T | undefined> => {
    try {
      return await asked;
    } catch (error) {
      if (!(error instanceof MusterError) || error.code === 'INTERNAL') throw error;
      if (error.code !== 'PERMISSION_DENIED') problems.add(error.message);
      return undefined;
    }
  };
  const cluster = (await ifPossible(client.request('GET /cluster')))?.name ?? null;
  const signin = invite ? await ifPossible(client.request('POST /signin-links')) : undefined;
  const join = invite ? await ifPossible(client.request('POST /join/codes')) : undefined;
  const invitation = { ...(signin && { signin }), ...(join && { join }) };
  return { node, cluster, ...invitation, problems: [...problems] };
}

/** Lines of a name and what to type or open. */
export function welcomeText(
  { node, cluster, signin, join, problems }: Welcome,
  stop: string,
  wallNow: number,
): string {
  const valid = (iso: string) => `(once, ${fromNow(iso, wallNow).replace('in', 'within')})`;
  const lines: [name: string, text: string][] = [];
  if (signin) lines.push(['Console', `${signin.url}  ${valid(signin.expires_at)}`]);
  if (join) lines.push(['Join', `${join.command}  ${valid(join.expires_at)}`]);
  lines.push(['Try', `${commandName()} run -- uname -a`], ['', `${commandName()} status`]);
  lines.push(['Stop', stop]);
  for (const problem of problems) lines.push(['But', problem]);
  const title =
    cluster === null ? `Node ${node} is up.` : `Node ${node} of cluster ${cluster} is up.`;
  const body = lines.map(([name, text]) => `  ${name.padEnd(8)} ${printable(text)}`);
  return `${printable(title)}\n\n${body.join('\n')}\n`;
}

/**
 * Tells people that the node here is up, and what to do next.
 * @param options `node`: its name; `invite`: with a link to sign in and a code to join; `warning`: if any
 */
async function showWelcome(
  cli: Cli,
  options: {
    readonly node: string;
    readonly invite: boolean;
    readonly stop: string;
    readonly warning: string | undefined;
  },
): Promise<void> {
  if (cli.quiet) return;
  const found = await gatherWelcome(await cli.localClient(), options.node, options.invite);
  const { warning } = options;
  const problems = warning === undefined ? found.problems : [warning, ...found.problems];
  const welcome = { ...found, problems };
  if (cli.format === 'table') {
    return cli.out.write(welcomeText(welcome, options.stop, Date.now()));
  }
  await cli.writeJson(welcome);
}
