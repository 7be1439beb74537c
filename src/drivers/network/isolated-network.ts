/**
 * Creates isolated network namespaces for runners, and gives them outbound access through
 * slirp4netns.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { MusterError } from '../../lib/errors.ts';
import type { ExecHost, Programs } from '../process/host-types.ts';

/** A network namespace with only a loopback device. It exists as long as it contains a process. */
export interface EmptyNetwork {
  /** A command prefix that runs the remaining arguments in the namespace. */
  readonly enter: readonly [string, ...string[]];
  /**
   * Ends the placeholder process. Call it once another process has entered the namespace, or none
   * will.
   */
  release(): void;
}

/** The address at which slirp4netns forwards DNS queries to the host's resolver. */
export const egressResolver = '10.0.2.3';

/**
 * A placeholder script that keeps the namespace alive until its stdin closes. It also allows
 * binding to privileged ports, which cannot conflict with the host's services here.
 */
const placeholderScript = `{ echo 0 >/proc/sys/net/ipv4/ip_unprivileged_port_start; } 2>/dev/null
echo "$$"
read -r line`;

/**
 * Creates a network namespace that a runner reuses for its attempts. Creating one per attempt would
 * account for a fifth of the sandbox's cost. Uses bwrap because it also brings up the loopback
 * device.
 *
 * @throws UNAVAILABLE if this process lacks permission or a required program is missing
 */
export async function makeEmptyNetwork(programs: Programs): Promise<EmptyNetwork> {
  const { bwrap, nsenter, sh } = programs;
  const unavailable = (details: string) =>
    new MusterError('UNAVAILABLE', 'cannot create a network namespace for the sandbox', {
      details,
    });
  if (!bwrap || !nsenter || !sh) throw unavailable('bwrap, nsenter or sh is not installed');
  const command = [sh, '-c', placeholderScript];
  const child = spawn(bwrap, ['--unshare-net', '--dev-bind', '/', '/', '--', ...command], {
    stdio: ['pipe', 'pipe', 'pipe'],
    env: {},
  });
  const problem = text(child.stderr).catch(() => '');
  const ended = once(child, 'exit').then(
    async ([status]) =>
      `bwrap exited with status ${status}: ${(await problem).trim().slice(0, 200)}`,
    (error: unknown) => String(error),
  );
  child.stdin.on('error', () => undefined);
  const reportedPid = once(createInterface({ input: child.stdout }), 'line').then(([line]) =>
    Number(line),
  );
  const pid = await Promise.race([reportedPid, ended]);
  if (typeof pid === 'string') throw unavailable(pid);
  child.stderr.destroy();
  return {
    enter: [nsenter, `--net=/proc/${pid}/ns/net`, '--'],
    release: () => child.stdin.end(),
  };
}

/** The runner process whose network namespace is connected. */
interface NetworkOwner {
  readonly slot: number;
  readonly pid: number;
  readonly ready: Promise<void>;
  readonly gone: Promise<void>;
  retire(): void;
}

/**
 * Gives a runner's network namespace outbound access for the duration of an attempt. slirp4netns
 * makes the connections from user space on the host, so no routes, addresses or firewall rules are
 * needed, and inbound connections are impossible. It runs under the attempt's uid and is killed
 * with the attempt.
 *
 * @throws UNAVAILABLE if slirp4netns cannot be started
 */
export async function openEgress({ programs, uidBase = 0 }: ExecHost, runner: NetworkOwner) {
  const { slirp4netns, setpriv } = programs;
  const unavailable = (details: string) =>
    new MusterError('UNAVAILABLE', 'cannot set up outbound network access for the sandbox', {
      details,
    });
  if (!slirp4netns || !setpriv) throw unavailable('slirp4netns or setpriv is not installed');
  // Wait for the runner, which kills all other processes of its uid when it starts.
  await runner.ready;
  const options = ['--configure', '--mtu=65520', '--disable-host-loopback', '--ready-fd=3'];
  const isolation = ['--enable-sandbox', '--enable-seccomp'];
  const user = ['--ruid', String(uidBase + runner.slot), '--'];
  const command = [...user, slirp4netns, ...options, ...isolation, String(runner.pid), 'tap0'];
  const child = spawn(setpriv, command, {
    stdio: ['ignore', 'ignore', 'ignore', 'pipe'],
    detached: true,
    env: {},
  });
  child.unref();
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  child.once('error', (error) => reject(unavailable(String(error))));
  child.once('exit', (status) => reject(unavailable(`slirp4netns exited with status ${status}`)));
  child.stdio[3]?.once('data', () => resolve());
  void runner.gone.then(() => child.kill('SIGKILL'));
  try {
    await promise;
  } catch (error) {
    runner.retire();
    throw error;
  }
}

/**
 * Whether the process's network namespace has no TCP sockets left. A socket in TIME_WAIT blocks its
 * port for a minute, which would affect the next attempt. The process itself must have no
 * connections.
 */
export function isNetworkIdle(pid: number): boolean {
  try {
    const counts = readFileSync(`/proc/${pid}/net/sockstat`, 'latin1');
    return /^TCP: inuse 0 orphan \d+ tw 0 /m.test(counts);
  } catch {
    return false;
  }
}
