/**
 * Runs this controller's etcd member.
 *
 * etcd has no network address. It listens on Unix sockets in a private directory, and reaches each
 * peer through a socket that is named after the peer's node id. The daemon relays those connections
 * over mutual TLS, so the members keep working when their IP addresses change.
 */

import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, rmSync } from 'node:fs';
import { mkdir, rm } from 'node:fs/promises';
import { connect, createServer, type Server } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Duplex } from 'node:stream';
import { MusterError } from '../../lib/errors.ts';
import { ConnectionLimit } from '../../lib/net/listeners.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { type Repeater, repeat } from '../../lib/repeat.ts';
import { readPrivateFile, syncPath, writePrivateFile } from '../../lib/system/private-files.ts';
import { startProgram } from '../../lib/system/programs.ts';
import { EtcdClient } from '../../platform/store/journal/etcd-client.ts';
import { etcdDirectory, etcdEnvironment, recordName } from './etcd-program.ts';

const dataName = 'data';
/** The limit on relayed connections. It is far above what etcd keeps open to one peer. */
const relayedConnectionsMax = 64;
const restartMs = 1000;
/** etcd's data counts as damaged after this many consecutive crashes, each within `crashMs` of the start. */
const crashesMax = 3;
const crashMs = 30_000;
/** Limits how often the data is discarded, in case the crashes have another cause. */
const discardIntervalMs = 3_600_000;
const stopGraceMs = 1500;
const readyCallMs = 10_000;
/** etcd reconnects at once, so an unreachable peer is reported only after this delay. */
const redialMs = 250;
/** Linux allows 107 bytes in the path of a Unix socket (unix(7)). */
const socketPathBytesMax = 107;

/** Kills etcd when the daemon exits for any reason, which closes the pipe on stdin. */
const supervisedCommand = 'exec 3<&0; (read -r _ <&3; kill -KILL $$) 2>&- & exec etcd "$@" 3<&-';

/** Returns the etcd member name of a node. It is short, because it is part of a socket path. */
export function memberNameOf(nodeId: string): string {
  return nodeId.slice(0, 12);
}

// etcd requires `host:port`, and uses that text as the path of the socket.
const socketName = (name: string) => `${name}:0`;
export const peerUrlOf = (name: string) => `unix://${socketName(name)}`;

/** Throws INVALID_CONFIG if the data directory's path leaves no room for etcd's sockets. */
export function checkSocketPaths(home: string, nodeId: string): void {
  const path = join(home, etcdDirectory, socketName(memberNameOf(nodeId)));
  if (Buffer.byteLength(path) <= socketPathBytesMax) return;
  throw new MusterError('INVALID_CONFIG', 'the path of MUSTER_HOME is too long for etcd', {
    suggestion: 'choose a directory with a shorter path',
  });
}

/**
 * Describes this controller's etcd member. It is written before etcd first starts, and deleted before
 * etcd's data.
 */
export interface MemberRecord {
  readonly journalId: string;
  /** The generation of the controller set when the member was created. */
  readonly generation: number;
  /** The names of all etcd members when this one was created. */
  readonly members: readonly string[];
  /** True if the member creates the etcd cluster, instead of joining it. */
  readonly isFounder?: boolean;
}

export interface EtcdMemberDeps {
  readonly home: string;
  readonly nodeId: string;
  readonly leaseMs: number;
  readonly clock: Clock;
  readonly log: Log;
  /** Opens a connection to another controller's etcd member. */
  dial(nodeId: string): Promise<Duplex>;
}

export class EtcdMember {
  readonly client: EtcdClient;
  readonly directory: string;
  readonly #deps: EtcdMemberDeps;
  /** The relay's listeners by node id. */
  readonly #relays = new Map<string, Server>();
  #record: MemberRecord | null = null;
  #supervisor: Repeater | null = null;
  #child: ChildProcess | null = null;
  #readyChild: ChildProcess | null = null;
  #exit: { readonly problem: string; readonly atMs: number } | null = null;
  #crashCount = 0;
  #discardedMs = Number.NEGATIVE_INFINITY;

  constructor(deps: EtcdMemberDeps) {
    this.#deps = deps;
    this.directory = join(deps.home, etcdDirectory);
    this.client = new EtcdClient(join(this.directory, socketName('client')));
  }

  /** Null if this controller has no etcd member. */
  get record(): MemberRecord | null {
    return this.#record;
  }

  /** Whether etcd is running, and has joined a majority since it started. */
  get isReady(): boolean {
    return this.#child !== null && this.#child === this.#readyChild;
  }

  /** Why etcd exited, if it did so in the last few seconds. */
  get problem(): string | null {
    const isRecent = this.#exit && this.#deps.clock.now() - this.#exit.atMs < 3 * restartMs;
    return isRecent ? (this.#exit?.problem ?? null) : null;
  }

  /** Reads the record of an existing member, without starting it. Discards one that has lost its data. */
  async load(): Promise<void> {
    const text = await readPrivateFile(join(this.directory, recordName));
    // Only `create` writes this file.
    this.#record = text === undefined ? null : (JSON.parse(text) as MemberRecord);
    // If the data is missing, etcd can never start. Delete the record too, so that the leader replaces
    // this member.
    if (this.#record && !existsSync(join(this.directory, dataName))) await this.destroy();
  }

  /** Starts a new member with no data. */
  async create(record: MemberRecord): Promise<void> {
    await this.destroy();
    await mkdir(join(this.directory, dataName), { recursive: true, mode: 0o700 });
    await writePrivateFile(join(this.directory, recordName), JSON.stringify(record));
    await syncPath(this.#deps.home);
    this.#record = record;
    this.start();
  }

  /** Runs etcd if there is a member, and restarts it whenever it exits. */
  start(): void {
    const record = this.#record;
    if (record === null) return;
    this.#supervisor ??= repeat(
      this.#deps.clock,
      () => this.#run(record),
      (error) => this.#exited(String(error)),
    );
  }

  async stop(): Promise<void> {
    const stopped = this.#supervisor?.stop();
    this.#supervisor = null;
    // On SIGTERM, etcd hands over its own leadership, which saves the others an election.
    this.#child?.kill('SIGTERM');
    const cancel = this.#deps.clock.after(stopGraceMs, () => this.#child?.kill('SIGKILL'));
    await stopped;
    cancel();
    this.client.close();
  }

  /** Stops the member and deletes its data. */
  async destroy(): Promise<void> {
    await this.stop();
    if (this.#record !== null) {
      await rm(join(this.directory, recordName), { force: true });
      await syncPath(this.directory);
    }
    this.#record = null;
    this.#exit = null;
    this.#crashCount = 0;
    await rm(join(this.directory, dataName), { recursive: true, force: true });
  }

  /** Deletes a member that keeps crashing, so that the leader replaces it. There must be a leader. */
  async discardIfDamaged(): Promise<boolean> {
    const { clock, log } = this.#deps;
    if (this.#crashCount < crashesMax || this.#child !== null) return false;
    if (clock.now() - this.#discardedMs < discardIntervalMs) return false;
    this.#discardedMs = clock.now();
    log.warn('the etcd member is damaged, and will be replaced', { problem: this.problem });
    await this.destroy();
    return true;
  }

  /** Listens for etcd's connections to exactly these controllers. */
  async relayTo(nodeIds: readonly string[]): Promise<void> {
    for (const [nodeId, server] of this.#relays) {
      if (nodeIds.includes(nodeId)) continue;
      server.close();
      this.#relays.delete(nodeId);
    }
    for (const nodeId of nodeIds.filter((id) => !this.#relays.has(id))) {
      const path = this.#socketPath(nodeId);
      await mkdir(this.directory, { recursive: true, mode: 0o700 });
      await rm(path, { force: true });
      const open = new ConnectionLimit(relayedConnectionsMax);
      const server = createServer((local) => {
        open.add(local);
        void this.#relay(local, nodeId);
      });
      await once(server.listen(path), 'listening');
      this.#relays.set(nodeId, server);
    }
  }

  /** Passes a connection from another controller to the local member. */
  accept(remote: Duplex): void {
    joinStreams(remote, connect(this.#socketPath(this.#deps.nodeId)));
  }

  #socketPath(nodeId: string): string {
    return join(this.directory, socketName(memberNameOf(nodeId)));
  }

  /** Never rejects. */
  async #relay(local: Duplex, nodeId: string): Promise<void> {
    local.on('error', () => {});
    const remote = await this.#deps.dial(nodeId).catch(() => null);
    if (remote === null) this.#deps.clock.after(redialMs, () => local.destroy());
    else if (local.destroyed) remote.destroy();
    else joinStreams(local, remote);
  }

  /** Runs etcd until it exits. Resolves with the delay before it is restarted. */
  async #run(record: MemberRecord): Promise<number> {
    // etcd does not start if a crash has left its sockets behind.
    for (const name of ['client', memberNameOf(this.#deps.nodeId)])
      rmSync(join(this.directory, socketName(name)), { force: true });
    const child = startProgram('sh', ['-c', supervisedCommand, 'etcd', ...this.#flags(record)], {
      cwd: this.directory,
      env: etcdEnvironment(this.#deps.home),
      stdio: ['pipe', 'ignore', 'pipe'],
    });
    this.#child = child;
    const startMs = this.#deps.clock.now();
    let reason = '';
    createInterface({ input: child.stderr }).on('line', (line) => {
      reason = errorIn(line) ?? reason;
      this.#deps.log.debug('etcd output', { line });
    });
    const readiness = this.#watchReadiness(child);
    await once(child, 'exit').finally(() => {
      child.stdin.destroy();
      void readiness.stop();
    });
    this.#child = null;
    // etcd exits with 1 after a fatal error, and with 2 after a panic.
    const isCrash =
      (child.exitCode === 1 || child.exitCode === 2) && this.#deps.clock.now() - startMs < crashMs;
    this.#crashCount = isCrash ? this.#crashCount + 1 : 0;
    return this.#supervisor === null
      ? 0
      : this.#exited(reason || 'it was killed, or removed from its cluster');
  }

  /** etcd serves no request until it has joined a majority. */
  #watchReadiness(child: ChildProcess): Repeater {
    const check = async () => {
      await this.client.call('kv/range', { key: btoa('ready'), serializable: true }, readyCallMs);
      this.#readyChild = child;
      void checks.stop();
      return 0;
    };
    const checks: Repeater = repeat(this.#deps.clock, check, () => redialMs);
    return checks;
  }

  #exited(reason: string): number {
    const { clock, log } = this.#deps;
    if (this.problem === null) log.warn('etcd exited and will be restarted', { reason });
    this.#exit = { problem: `etcd exited: ${reason}`, atMs: clock.now() };
    return restartMs;
  }

  #flags({ journalId, members, isFounder }: MemberRecord): readonly string[] {
    const name = memberNameOf(this.#deps.nodeId);
    // An election must end well within the lease, or the loss of any member would end the lease.
    const electionMs = Math.round(this.#deps.leaseMs / 4);
    return Object.entries({
      name,
      'data-dir': dataName,
      'listen-peer-urls': peerUrlOf(name),
      'initial-advertise-peer-urls': peerUrlOf(name),
      'listen-client-urls': peerUrlOf('client'),
      'advertise-client-urls': peerUrlOf('client'),
      'initial-cluster': members.map((each) => `${each}=${peerUrlOf(each)}`).join(','),
      'initial-cluster-state': isFounder ? 'new' : 'existing',
      'initial-cluster-token': journalId,
      'election-timeout': electionMs,
      'heartbeat-interval': Math.floor(electionMs / 5),
      // A member that returns from a partition must not force an election.
      'pre-vote': true,
      // This check can reject changes forever: etcd marks a peer as inactive when a request fails, even
      // one from before its streams connected. `keepsMajority` in model/voters.ts replaces the check.
      'strict-reconfig-check': false,
      // etcd keeps the Raft log since its last snapshot in memory. The default is 100,000 entries.
      'snapshot-count': 2000,
      logger: 'zap',
      'log-level': 'error',
    }).map(([flag, value]) => `--${flag}=${value}`);
  }
}

/** Returns the error in a line that etcd wrote to stderr, or undefined for part of a stack trace. */
function errorIn(line: string): string | undefined {
  const fields = [...line.matchAll(/"(?:msg|error)":"((?:[^"\\]|\\.)*)"/g)].map(([, text]) => text);
  if (fields.length > 0) return fields.join(': ').slice(0, 500);
  return /^(panic|fatal error|etcd|flag)\b/.test(line) ? line.slice(0, 500) : undefined;
}

function joinStreams(one: Duplex, other: Duplex): void {
  for (const [from, to] of [
    [one, other],
    [other, one],
  ] as const) {
    from.pipe(to);
    from.on('error', () => to.destroy());
    // Destroy the other stream only after an abnormal close. After a normal end, `pipe` has ended it,
    // and it must still flush its data.
    from.once('close', () => to.writableEnded || to.destroy());
  }
}
