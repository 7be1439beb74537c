import { once } from 'node:events';
import { readdir, stat } from 'node:fs/promises';
import type { Socket as TcpSocket } from 'node:net';
import { basename, dirname } from 'node:path';
import type { Duplex } from 'node:stream';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import type { OwnPorts } from '../../lib/ports/network.ts';
import type { RandomSource } from '../../lib/ports/random.ts';
import { MachineLoopback } from './connect-loopback.ts';
import { isPortTaken, type Socket, socketsAt } from './free-port.ts';
import { nobodyAt, type OwnNetworks } from './network-namespaces.ts';
import { attemptsOf, processesWith } from './port-owners.ts';

const host = '127.0.0.1';
/** Below those that systems take for connections to elsewhere. */
const firstPort = 20_000;
const portCount = 10_000;
const triesMax = 50;
/** So many that were given last are not given again: who has one may not listen yet. */
const recentMax = 1000;
/** What the beginning of an answer may take. */
const headBytesMax = 16_384;

export class LoopbackPorts implements OwnPorts {
  readonly #random: RandomSource;
  readonly #networks: OwnNetworks;
  readonly #loopback: MachineLoopback;
  readonly #recent = new Set<number>();
  /** Whose sockets were at a port when it was last looked whether they are of its attempt. */
  readonly #known = new Map<number, string>();

  constructor(random: RandomSource, networks: OwnNetworks) {
    this.#random = random;
    this.#networks = networks;
    this.#loopback = new MachineLoopback(networks);
  }

  async choose(
    wanted: Parameters<OwnPorts['choose']>[0],
    others?: ReadonlySet<number>,
  ): Promise<Record<string, number>> {
    const chosen: Record<string, number> = {};
    for (const [name, { number }] of Object.entries(wanted)) {
      if (number !== undefined && (await isPortTaken(host, number))) {
        throw new MusterError('UNAVAILABLE', `port ${number} of this node is taken`);
      }
      chosen[name] = number ?? (await this.#free(others));
    }
    return chosen;
  }

  async #free(others?: ReadonlySet<number>): Promise<number> {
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
   * In the network of the machine any task that may use it can be faster, and would get the visitors of this
   * one. Accounts of their own tell them apart: the folder belongs to the group of its attempt.
   */
  async strangerAt(ports: readonly number[], directory: string): Promise<string | null> {
    const here = ports.filter((port) => !this.#networks.has(port));
    if (here.length === 0 || directory === '') return null;
    const isRoot = process.getuid?.() === 0;
    const { gid = 0 } = (isRoot && (await stat(directory).catch(() => undefined))) || {};
    if (isRoot && gid === 0) return null;
    for (const port of here) {
      const sockets = await socketsAt([port]);
      const isTaken = isRoot
        ? sockets.some(({ uid }) => uid !== gid)
        : await this.#areOfOthers(port, sockets, directory);
      if (isTaken) return `port ${port} was taken by somebody else`;
    }
    return null;
  }

  /** Where all have the same account, it is found out which attempt has the sockets: once for each. */
  async #areOfOthers(
    port: number,
    sockets: readonly Socket[],
    directory: string,
  ): Promise<boolean> {
    if (sockets.some(({ uid }) => uid !== process.getuid?.())) return true;
    const inodes = sockets.map(({ inode }) => inode);
    const found = `${directory} ${inodes.join()}`;
    if (sockets.length === 0 || this.#known.get(port) === found) return false;
    const names = new Set(await readdir(dirname(directory)).catch(() => []));
    const holders = await attemptsOf(await processesWith((inode) => inodes.includes(inode)), names);
    if ([...holders.keys()].some((name) => name !== basename(directory))) return true;
    this.#known.set(port, found);
    const [oldest = port] = this.#known.keys();
    if (this.#known.size > recentMax) this.#known.delete(oldest);
    return false;
  }

  async connect(port: number): Promise<Duplex> {
    const socket = this.#loopback.socket(port);
    if (!socket.connecting) return socket;
    try {
      await once(socket, 'connect');
    } catch {
      throw nobodyAt(port);
    }
    return socket;
  }

  async ask(port: number, timeoutMs: number, path?: string): Promise<string | null> {
    const { promise, resolve } = Promise.withResolvers<string | null>();
    let socket: TcpSocket;
    try {
      socket = this.#loopback.socket(port);
    } catch (error) {
      return toMusterError(error).message;
    }
    socket
      .setTimeout(timeoutMs, () => resolve(`no answer within ${timeoutMs / 1000} s`))
      .on('error', ({ message }) =>
        resolve(
          message.includes('ECONNREFUSED') ? nobodyAt(port).message : `port ${port}: ${message}`,
        ),
      );
    if (path === undefined) {
      if (!socket.connecting) resolve(null);
      socket.on('connect', () => resolve(null));
    } else {
      let said = '';
      socket
        .setEncoding('latin1')
        .on('data', (text: string) => {
          said += text;
          // Some say first that the answer will come.
          const [, status] =
            /^(?:HTTP\/1\.\d 1\d\d.*\r?\n\r?\n)*HTTP\/1\.\d (\d{3})/s.exec(said) ?? [];
          if (status !== undefined && !status.startsWith('1'))
            resolve(Number(status) < 400 ? null : `${path} answered with status ${status}`);
          else if (said.length > headBytesMax)
            resolve(`${path} answered with something else than HTTP`);
        })
        .on('close', () => resolve(`${path} was not answered`))
        .write(
          `GET ${path} HTTP/1.1\r\nHost: localhost\r\nAccept: */*\r\nConnection: close\r\n\r\n`,
        );
    }
    return await promise.finally(() => socket.destroy());
  }
}
