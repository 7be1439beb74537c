/** Creates the user and mount namespaces in which runc starts a container. See README.md. */

import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { MusterError } from '../../lib/errors.ts';
import { subprocessArguments } from '../../lib/subprocess.ts';
import { startProgram } from '../../lib/system/programs.ts';
import type { OciPrograms } from '../process/host-types.ts';
import { shellQuote } from '../process/runner.ts';
import { idsPerContainer } from './model/id-ranges.ts';
import type { MountPlan } from './model/mount-plan.ts';

/** A process that keeps namespaces alive. Disposing of it kills the process. */
export interface Holder extends Disposable {
  readonly pid: number;
}

/** Reports that the namespaces exist, and exits when this process does. */
const holdScript = 'echo; exec >/dev/null 2>&1; read -r line';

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
  const input = child.stdio[3];
  if (input instanceof Socket) input.on('error', () => undefined).end(JSON.stringify(plan));
  const output = text(stderr).catch(() => '');
  const failed = once(child, 'exit').then(() => output, String);
  const problem = await Promise.race([once(stdout, 'data').then(() => null), failed]);
  input?.destroy();
  if (problem !== null || child.pid === undefined) {
    throw new MusterError('UNSATISFIABLE', 'cannot prepare the container', {
      details: problem?.trim().slice(0, 500),
    });
  }
  child.unref();
  return { pid: child.pid, [Symbol.dispose]: () => void child.kill('SIGKILL') };
}

/** The command that carries out the plan in a new mount namespace, and then runs `next` there. */
function afterMounts(
  { nsenter, unshare, sh }: OciPrograms,
  networkPid: number,
  next: readonly string[],
): readonly [string, ...string[]] {
  const helper = [process.execPath, ...subprocessArguments('__mounts', import.meta.url)];
  const script = `${helper.map(shellQuote).join(' ')} </dev/null >/dev/null && exec "$@" 3<&-`;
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

/**
 * Creates a user namespace, and a mount namespace in it that has the planned mounts. The kernel locks
 * them, so that not even runc can make a read-only mount writable. Rejects with UNSATISFIABLE.
 */
export async function createNamespaces(
  programs: OciPrograms,
  { uid, rootId, networkPid, plan }: NamespaceRequest,
): Promise<Holder> {
  const { setpriv, unshare, nsenter, sh } = programs;
  const hold = ['--', sh, '-c', holdScript];
  // The creator keeps CAP_SYS_ADMIN, because some distributions forbid user namespaces without it.
  using owner = await startHolder([
    setpriv,
    ...[`--reuid=${uid}`, `--regid=${uid}`, '--clear-groups'],
    ...['--inh-caps=+sys_admin', '--ambient-caps=+sys_admin', '--', unshare, '--user', ...hold],
  ]);
  for (const file of ['uid_map', 'gid_map'])
    writeFileSync(`/proc/${owner.pid}/${file}`, `0 ${rootId} ${idsPerContainer}\n`);
  const userNamespace = `/proc/${owner.pid}/ns/user`;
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
