import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { MusterError } from '../../lib/errors.ts';
import type { ExecHost, Programs } from '../process/host.ts';
import type { Runner } from '../process/runner.ts';

/** A network with nothing but a loopback device; it is there as long as a process is in it. */
export interface EmptyNetwork {
  /** Program and arguments that execute, in it, what follows them. */
  readonly enter: readonly [string, ...string[]];
  /** Lets go of it: to be called once somebody has entered it, or nobody will. */
  release(): void;
}

/** Answers there as the resolver of this machine does. */
export const wayOutResolver = '10.0.2.3';

/**
 * What keeps it until somebody has entered; ends with its stdin. In there, nobody takes a port of the system
 * away from it, so every program may have one.
 */
const keeper = `{ echo 0 >/proc/sys/net/ipv4/ip_unprivileged_port_start; } 2>/dev/null
echo "$$"
read -r line`;

/**
 * Makes a network for a runner to stay in: one for each attempt would be a fifth of what its sandbox costs.
 * bwrap does it, because it also brings the loopback device up.
 *
 * @throws UNAVAILABLE when this process may not, or programs are missing
 */
export async function makeEmptyNetwork(programs: Programs): Promise<EmptyNetwork> {
  const { bwrap, nsenter, sh } = programs;
  const refusal = (details: string) =>
    new MusterError('UNAVAILABLE', 'no network of its own can be made for a sandbox', { details });
  if (!bwrap || !nsenter || !sh) throw refusal('bwrap, nsenter or sh is not installed');
  const command = [sh, '-c', keeper];
  const child = spawn(bwrap, ['--unshare-net', '--dev-bind', '/', '/', '--', ...command], {
    stdio: ['pipe', 'pipe', 'pipe'],
    env: {},
  });
  const problem = text(child.stderr).catch(() => '');
  const ended = once(child, 'exit').then(
    async ([status]) => `bwrap ended with ${status}: ${(await problem).trim().slice(0, 200)}`,
    (error: unknown) => String(error),
  );
  child.stdin.on('error', () => undefined);
  const told = once(createInterface({ input: child.stdout }), 'line').then(([line]) =>
    Number(line),
  );
  const pid = await Promise.race([told, ended]);
  if (typeof pid === 'string') throw refusal(pid);
  child.stderr.destroy();
  return {
    enter: [nsenter, `--net=/proc/${pid}/ns/net`, '--'],
    release: () => child.stdin.end(),
  };
}

/**
 * Gives the empty network of a runner a way out, as long as the runner has an attempt: connections are made
 * anew by a process on this machine, which no route, no address and no firewall of it has to know. What comes
 * in has no way there. The process counts as one of the attempt's uid, and is ended with it.
 *
 * @throws UNAVAILABLE when that does not work
 */
export async function openWayOut({ programs, uidBase = 0 }: ExecHost, runner: Runner) {
  const { slirp4netns, setpriv } = programs;
  const refusal = (details: string) =>
    new MusterError('UNAVAILABLE', 'a network of its own has no way out', { details });
  if (!slirp4netns || !setpriv) throw refusal('slirp4netns or setpriv is not installed');
  // It begins by ending all others of its uid.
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
  child.once('error', (error) => reject(refusal(String(error))));
  child.once('exit', (status) => reject(refusal(`slirp4netns ended with ${status}`)));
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
 * Is nothing left in the network of this process, which has no connection itself? A port that somebody used
 * stays taken for a minute; the next attempt would find it so.
 */
export function isNetworkAtRest(pid: number): boolean {
  try {
    const counts = readFileSync(`/proc/${pid}/net/sockstat`, 'latin1');
    return /^TCP: inuse 0 orphan \d+ tw 0 /m.test(counts);
  } catch {
    return false;
  }
}
