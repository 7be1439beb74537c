/**
 * Allocates loopback ports for attempts, verifies who listens on them, and runs TCP and HTTP health
 * checks.
 */

import { once } from 'node:events';
import type { Socket as TcpSocket } from 'node:net';
import { basename, dirname } from 'node:path';
import type { Duplex } from 'node:stream';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { startUnverifiedTls } from '../../lib/net/unverified-tls.ts';
import type { LocalPorts } from '../../lib/ports/network.ts';
import type { RandomSource } from '../../lib/ports/random.ts';
import { serviceUids } from '../../lib/system/service-users.ts';
import { MachineLoopback } from './connect-loopback.ts';
import { isPortTaken } from './free-port.ts';
import { type Socket, socketsAt } from './listening-sockets.ts';
import { type NetworkAccess, notListeningError } from './network-namespaces.ts';
import { attemptsOf, processesWithSocket } from './port-owners.ts';

interface ProbeResult {
  /** Null if the probe succeeded. */
  readonly problem: string | null;
  /** Whether the server sent an HTTP status. */
  readonly isHttp?: boolean;
  /** Whether the request failed in a way in which a plain request to a TLS server fails. */
  readonly mayExpectTls?: boolean;
}

const host = '127.0.0.1';
/** Start of the range of allocated ports, which lies below the direct ports of gateways. */
const firstPort = 20_000;
const portCount = 8000;
const triesMax = 50;
/**
 * This many recently allocated ports are not reused, because their attempts may not be listening
 * yet.
 */
const recentMax = 1000;
/** Maximum number of bytes to read before the HTTP status line. */
const headBytesMax = 16_384;

export class LoopbackPorts implements LocalPorts {
  readonly #random: RandomSource;
  readonly #networks: NetworkAccess;
  readonly #loopback: MachineLoopback;
  readonly #recent = new Set<number>();
  /**
   * For each port, the attempt directory and socket inodes that last passed the ownership check.
   */
  readonly #verified = new Map<number, string>();

  constructor(random: RandomSource, networks: NetworkAccess) {
    this.#random = random;
    this.#networks = networks;
    this.#loopback = new MachineLoopback(networks);
  }

  async choose(
    requested: Parameters<LocalPorts['choose']>[0],
    others?: ReadonlySet<number>,
  ): Promise<Record<string, number>> {
    const chosen: Record<string, number> = {};
    for (const [name, { number }] of Object.entries(requested)) {
      if (number !== undefined && (await isPortTaken(host, number))) {
        throw new MusterError('UNAVAILABLE', `port ${number} is already in use on this node`);
      }
      chosen[name] = number ?? (await this.#findFree(others));
    }
    return chosen;
  }

  async isFree(port: number): Promise<boolean> {
    // A trial listener would accept and drop a client that already waits for the port, such as another rank.
    if (process.platform === 'linux') return (await socketsAt([port])).length === 0;
    return !(await isPortTaken('0.0.0.0', port)) && !(await isPortTaken('::', port));
  }

  isMapped(port: number): boolean {
    return this.#networks.has(port);
  }

  listeners(port: number) {
    return this.#loopback.listeners(port);
  }

  async #findFree(others?: ReadonlySet<number>): Promise<number> {
    for (let tries = 0; tries < triesMax; tries++) {
      const port = firstPort + (this.#random.uint32() % portCount);
      if (this.#recent.has(port) || this.#networks.has(port)) continue;
      if (others?.has(port) ?? (await isPortTaken(host, port))) continue;
      this.#recent.add(port);
      const [oldest = port] = this.#recent;
      if (this.#recent.size > recentMax) this.#recent.delete(oldest);
      return port;
    }
    throw new MusterError('UNAVAILABLE', 'this node has no free port');
  }

  /**
   * Returns a message if another process listens on one of the attempt's ports, or null. On the
   * host network, another task could bind the port first and receive its traffic. If attempts have
   * their own uids, each socket's uid must equal the gid of the attempt directory, which is the
   * attempt's uid.
   */
  async findPortConflict(ports: readonly number[], directory: string): Promise<string | null> {
    const hostPorts = ports.filter((port) => !this.#networks.has(port));
    if (hostPorts.length === 0 || directory === '') return null;
    const hasOwnUids = [0, serviceUids.daemon].includes(process.getuid?.() ?? -1);
    using attempt = hasOwnUids ? Directory.find(directory) : undefined;
    const gid = attempt?.stat()?.gid ?? 0;
    if (hasOwnUids && gid === 0) return null;
    for (const port of hostPorts) {
      const sockets = await socketsAt([port]);
      const isTaken = hasOwnUids
        ? sockets.some(({ uid }) => uid !== gid)
        : await this.#areOwnedByOtherAttempt(port, sockets, directory);
      if (isTaken) return `port ${port} is in use by another process`;
    }
    return null;
  }

  /**
   * Whether another user or attempt holds these sockets, on a node whose attempts share a uid.
   * Scanning /proc is slow, so a check that passes is cached.
   */
  async #areOwnedByOtherAttempt(
    port: number,
    sockets: readonly Socket[],
    directory: string,
  ): Promise<boolean> {
    if (sockets.some(({ uid }) => uid !== process.getuid?.())) return true;
    const inodes = sockets.map(({ inode }) => inode);
    const found = `${directory} ${inodes.join()}`;
    if (sockets.length === 0 || this.#verified.get(port) === found) return false;
    using active = Directory.find(dirname(directory));
    const names = new Set(await active?.list().catch(() => []));
    const holders = await attemptsOf(
      await processesWithSocket((inode) => inodes.includes(inode)),
      names,
    );
    if ([...holders.keys()].some((name) => name !== basename(directory))) return true;
    this.#verified.set(port, found);
    const [oldest = port] = this.#verified.keys();
    if (this.#verified.size > recentMax) this.#verified.delete(oldest);
    return false;
  }

  async connect(port: number): Promise<Duplex> {
    const socket = await this.#loopback.socket(port);
    if (!socket.connecting) return socket;
    try {
      await once(socket, 'connect');
    } catch {
      throw notListeningError(port);
    }
    return socket;
  }

  async probe(port: number, timeoutMs: number, path?: string): Promise<string | null> {
    const plain = await this.#probe(port, timeoutMs, path, false);
    if (path === undefined || !plain.mayExpectTls) return plain.problem;
    const overTls = await this.#probe(port, timeoutMs, path, true);
    return overTls.isHttp ? overTls.problem : plain.problem;
  }

  async #probe(
    port: number,
    timeoutMs: number,
    path: string | undefined,
    usesTls: boolean,
  ): Promise<ProbeResult> {
    const { promise, resolve } = Promise.withResolvers<ProbeResult>();
    let socket: TcpSocket;
    try {
      socket = await this.#loopback.socket(port);
      if (usesTls) socket = startUnverifiedTls(socket, 'localhost');
    } catch (error) {
      return { problem: toMusterError(error).message };
    }
    socket
      .setTimeout(timeoutMs, () => resolve({ problem: `no response within ${timeoutMs / 1000} s` }))
      .on('error', ({ code, message }: NodeJS.ErrnoException) =>
        resolve(
          code === 'ECONNREFUSED'
            ? { problem: notListeningError(port).message }
            : { problem: `port ${port}: ${message}`, mayExpectTls: code === 'ECONNRESET' },
        ),
      );
    if (path === undefined) {
      if (!socket.connecting) resolve({ problem: null });
      socket.on('connect', () => resolve({ problem: null }));
    } else {
      let received = '';
      const onClosed = () =>
        resolve({
          problem: `${path} closed the connection without a response`,
          mayExpectTls: true,
        });
      socket
        .setEncoding('latin1')
        .on('data', (text: string) => {
          received += text;
          // Skip informational (1xx) responses.
          const [, status] =
            /^(?:HTTP\/1\.\d 1\d\d.*\r?\n\r?\n)*HTTP\/1\.\d (\d{3})/s.exec(received) ?? [];
          if (status !== undefined && !status.startsWith('1'))
            resolve({
              problem: Number(status) < 400 ? null : `${path} responded with status ${status}`,
              isHttp: true,
              mayExpectTls: status === '400',
            });
          else if (received.length > headBytesMax)
            resolve({ problem: `${path} sent a response that is not HTTP`, mayExpectTls: true });
        })
        // The socket stays half open when the server closes it, so `close` alone may never come.
        .on('end', onClosed)
        .on('close', onClosed)
        .write(
          `GET ${path} HTTP/1.1\r\nHost: localhost\r\nAccept: */*\r\nConnection: close\r\n\r\n`,
        );
    }
    return await promise.finally(() => socket.destroy());
  }
}
