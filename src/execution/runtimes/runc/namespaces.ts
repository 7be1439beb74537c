/** Creates the user and mount namespaces in which runc starts a container. See README.md. */

import { type EventEmitter, once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { MusterError } from '../../../lib/errors.ts';
import { subprocessArguments } from '../../../lib/subprocess.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { startProgram } from '../../../lib/system/programs.ts';
import type { OciPrograms } from '../../exec-driver/host/host-types.ts';
import { idsPerContainer } from './model/id-ranges.ts';
import type { MountOrder, MountPlan } from './model/mount-plan.ts';

/** A process that keeps namespaces alive. Disposing of it kills the process. */
export interface Holder extends Disposable {
  readonly pid: number;
}

/** Reports that the namespaces exist, and exits when this process does. */
const holdScript = 'echo; exec >/dev/null 2>&1; read -r line';

/** How long a mount helper waits for the next item of a job array. */
const helperIdleMs = 5000;
const idleHelpers = new Set<{ readonly helper: ReturnType<typeof startMountHelper> }>();

function startMountHelper() {
  const args = subprocessArguments('__mounts', import.meta.url);
  const child = startProgram(process.execPath, args, {
    cwd: '/',
    stdio: ['pipe', 'pipe', 'ignore'],
  });
  for (const emitter of [child, child.stdin]) emitter.on('error', () => undefined);
  return {
    input: child.stdin,
    replies: createInterface({ input: child.stdout })[Symbol.asyncIterator](),
  };
}

/** Resolves with null, or with the problem. A helper has one order at a time, because a mount can hang. */
async function orderMounts(order: MountOrder): Promise<string | null> {
  const [known = { helper: startMountHelper() }] = order.plan.isInSeries ? idleHelpers : [];
  idleHelpers.delete(known);
  const { helper } = known;
  helper.input.write(`${JSON.stringify(order)}\n`);
  const reply = await helper.replies.next();
  if (reply.done) return 'the mount helper exited';
  // See mount-helper.ts for the format.
  const problem = JSON.parse(reply.value) as string | null;
  if (problem === null && order.plan.isInSeries) {
    const idle = { helper };
    idleHelpers.add(idle);
    createSystemClock().after(helperIdleMs, () => idleHelpers.delete(idle) && helper.input.end());
  } else helper.input.end();
  return problem;
}

async function startHolder(
  [program, ...args]: readonly [string, ...string[]],
  plan?: MountPlan,
): Promise<Holder> {
  const child = startProgram(program, args, {
    cwd: '/',
    detached: true,
    stdio: ['pipe', 'pipe', 'pipe', plan ? 'pipe' : 'ignore'],
  });
  const { stdout, stderr } = child;
  if (!stdout || !stderr) throw new TypeError('the namespace holder has no stdio pipes');
  const output = text(stderr).catch(() => '');
  const failed = once(child, 'exit').then(() => output, String);
  const reported = (stream: EventEmitter) =>
    Promise.race([once(stream, 'data').then(() => null), failed]);
  const {
    pid = 0,
    stdin,
    stdio: { 3: unshared },
  } = child;
  let problem: string | null = null;
  if (plan && unshared) {
    problem = (await reported(unshared)) ?? (await orderMounts({ pid, plan }).catch(String));
    unshared.destroy();
    if (problem === null) stdin?.on('error', () => undefined).write('\n');
  }
  problem ??= await reported(stdout);
  if (problem !== null) {
    child.kill('SIGKILL');
    throw new MusterError('UNSATISFIABLE', 'cannot prepare the container', {
      details: problem.trim().slice(0, 500),
    });
  }
  child.unref();
  return { pid, [Symbol.dispose]: () => void child.kill('SIGKILL') };
}

/** The command that creates a mount namespace, waits for the planned mounts, and then runs `next` there. */
function afterMounts(
  { nsenter, unshare, sh }: OciPrograms,
  networkPid: number,
  next: readonly string[],
): readonly [string, ...string[]] {
  const script = 'echo >&3; read -r mounted && exec "$@" 3<&-';
  return [
    nsenter,
    ...[`--net=/proc/${networkPid}/ns/net`, '--'],
    ...[unshare, '--mount', '--propagation', 'slave', '--', sh, '-c', script, 'sh', ...next],
  ];
}

export interface NamespaceRequest {
  /**
   * The attempt's uid. It owns the user namespace, so its runner can enter the namespace and kill every
   * process in it.
   */
  readonly uid: number;
  /** The host id of root in the container. */
  readonly rootId: number;
  /** A process in the container's network namespace. */
  readonly networkPid: number;
  readonly plan: Omit<MountPlan, 'rootId' | 'userNamespace'>;
}

/** @param others The options of unshare(1) for further namespaces. */
export async function createUserNamespace(
  { setpriv, unshare, sh }: OciPrograms,
  uid: number,
  rootId: number,
  others: readonly string[] = [],
): Promise<Holder> {
  using failed = new DisposableStack();
  // The creator keeps CAP_SYS_ADMIN, because some distributions forbid user namespaces without it.
  const owner = await startHolder([
    setpriv,
    ...[`--reuid=${uid}`, `--regid=${uid}`, '--clear-groups'],
    ...['--inh-caps=+sys_admin', '--ambient-caps=+sys_admin', '--'],
    ...[unshare, '--user', ...others, '--', sh, '-c', holdScript],
  ]);
  failed.use(owner);
  for (const file of ['uid_map', 'gid_map'])
    writeFileSync(`/proc/${owner.pid}/${file}`, `0 ${rootId} ${idsPerContainer}\n`);
  failed.move();
  return owner;
}

/**
 * Creates a user namespace, and a mount namespace in it that has the planned mounts. The kernel locks
 * them, so that not even runc can make a read-only mount writable. Rejects with UNSATISFIABLE.
 * @param existing The path of a user namespace from `createUserNamespace` to use instead of a new one.
 */
export async function createNamespaces(
  programs: OciPrograms,
  { uid, rootId, networkPid, plan }: NamespaceRequest,
  existing?: string,
): Promise<Holder> {
  const { unshare, nsenter, sh } = programs;
  const hold = ['--', sh, '-c', holdScript];
  using owner =
    existing === undefined ? await createUserNamespace(programs, uid, rootId) : undefined;
  const userNamespace = existing ?? `/proc/${owner?.pid}/ns/user`;
  const next = [nsenter, `--user=${userNamespace}`, '--', unshare, '--mount'];
  const command = afterMounts(programs, networkPid, [...next, '--propagation=slave', ...hold]);
  return await startHolder(command, { ...plan, rootId, userNamespace });
}

/**
 * Runs a command as root in a mount namespace that has the planned mounts. Resolves when the command
 * has written to stdout.
 */
export function startWithMounts(
  programs: OciPrograms,
  { networkPid, plan }: Omit<NamespaceRequest, 'uid' | 'rootId'>,
  command: readonly string[],
): Promise<Holder> {
  return startHolder(afterMounts(programs, networkPid, command), { ...plan, rootId: 0 });
}

/** A command prefix that runs a host program as the container's root, in the namespaces of `pid`. */
export function enterNamespaces(
  { nsenter }: OciPrograms,
  pid: number,
  hasUserNamespace = true,
): [string, ...string[]] {
  return [
    nsenter,
    '--target',
    String(pid),
    ...(hasUserNamespace ? ['--user'] : []),
    '--mount',
    '--',
  ];
}
