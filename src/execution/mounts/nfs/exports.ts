/**
 * Keeps the table of this node's exports, and makes the NFS servers match it. The table is a file, so that
 * exports survive a restart of any process, and read-only ones a reboot.
 */
import { randomBytes, randomInt } from 'node:crypto';
import { existsSync, fstatSync, readFileSync, rmSync } from 'node:fs';
import { join, relative } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { ShareIdentity } from '../../../domain/nodes/share-identity.ts';
import { isInside, type Shares } from '../../../domain/nodes/shares.ts';
import { MusterError } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import { mountOf, readMounts } from '../../../lib/linux/mount-table.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import { Slots } from '../../../lib/slots.ts';
import { listenUnixSocket } from '../../../lib/system/descriptor-passing.ts';
import {
  isAlive,
  type ProcessIdentity,
  readBootId,
  sendSignal,
} from '../../../lib/system/process-table.ts';
import { serviceUids } from '../../../lib/system/service-users.ts';
import type { ShareSocketSource } from '../../network/socket-server.ts';
import type { ExportedPath, ExportRequest, ExportSummary } from '../../ports.ts';
import { openSharedPath } from '../bind-mounts.ts';
import { relaySocketName } from '../model.ts';
import type { PathClaims } from '../path-claims.ts';
import { assertSameShare, readerOf } from '../share-identity.ts';
import { hasMounts } from './client.ts';
import {
  type EndedAttempts,
  isPermitted,
  noNode,
  reviewExport,
  type ShareExport,
} from './model.ts';
import {
  admitClient,
  connectAs,
  expelClient,
  inodeOf,
  type ServerTerms,
  startServer,
  termsOf,
} from './server.ts';
import { nosuidRemedy, servingObstacle } from './support.ts';

const tableName = 'share-exports.json';
const S_ISGID = 0o2000;
const claimant = 'share-writers';
/** Shared by all sessions, because a daemon can reconnect during a change. */
const lock = new Slots(1);

interface StoredExport extends ShareExport {
  /** The source address of its connections, in the server's namespace. */
  readonly address: string;
  /** Whether a grantee writes through it; see `nosuidRemedy`. */
  readonly needsNosuid: boolean;
  readonly terms: ServerTerms;
  readonly server: ProcessIdentity;
}

function readTable(runDirectory: string): readonly StoredExport[] {
  const path = join(runDirectory, tableName);
  const text = existsSync(path) ? readFileSync(path, 'utf8') : '';
  // Only root can write this file. It is incomplete after a power cut.
  return text.endsWith('\n') ? (JSON.parse(text) as StoredExport[]) : [];
}

/** The sockets that the gateway may request. */
export function shareSockets(runDirectory: string, bootId: string): ShareSocketSource {
  return {
    listenForRelays() {
      const path = join(runDirectory, relaySocketName);
      rmSync(path, { force: true });
      return listenUnixSocket(path, serviceUids.shares);
    },
    connectToExport(id, nodeId) {
      const found = readTable(runDirectory).find((it) => it.id === id && it.nodeId === nodeId);
      if (found && isAlive(found.server, bootId)) return connectAs(found.server, found.address);
      return !found || found.isWritable ? 'revoked' : undefined;
    },
  };
}

export function hasClients(runDirectory: string): boolean {
  return readTable(runDirectory).some(({ uses }) => uses.length > 0);
}

/** Stops the servers of a node that has stopped, because they keep their disks busy. */
export function stopServers(runDirectory: string, bootId: string): void {
  for (const { server } of readTable(runDirectory))
    if (isAlive(server, bootId)) sendSignal(server.pid, 'SIGTERM');
}

interface ExportTableDeps {
  readonly runDirectory: string;
  readonly claims: PathClaims;
  readonly clock: Clock;
  readonly log: Log;
}

export class ExportTable {
  readonly #deps: ExportTableDeps;

  constructor(deps: ExportTableDeps) {
    this.#deps = deps;
  }

  /** See `ShareExports.review`. */
  async review(ended: EndedAttempts, shares: Shares): Promise<ExportSummary> {
    const { runDirectory, claims, clock } = this.#deps;
    using _ = await lock.take();
    const bootId = await readBootId();
    for (const before of readTable(runDirectory)) {
      const isUnsafe = before.needsNosuid && nosuidRemedy(before.directory) !== undefined;
      const reviewed = isUnsafe ? null : reviewExport(before, ended, shares, clock.wallNow());
      const isRunning = isAlive(before.server, bootId);
      const after = reviewed && !isRunning ? await this.#resume(reviewed) : reviewed;
      if (after === null) await this.#revoke(before, isRunning);
      else if (after !== before) await this.#store(before.id, after);
    }
    const table = readTable(runDirectory);
    claims.release(claimant);
    claims.adopt(claimant, writtenPaths(table));
    return {
      ids: table.flatMap(({ id, nodeId }) => (nodeId === noNode ? [] : id)),
      attempts: [...new Set(table.flatMap(({ uses }) => uses.map(({ attempt }) => attempt)))],
      hasMounts: await hasMounts(runDirectory),
    };
  }

  /** See `ShareExports.add`. The source must contain no symbolic link. */
  async add(request: ExportRequest, shares: Shares, found?: ShareIdentity): Promise<ExportedPath> {
    const { runDirectory, claims, clock } = this.#deps;
    const { directory, nodeId, attempt, account, source: path, writable, create } = request;
    const identity =
      found && shares.writable_directories?.includes(directory) ? found : readerOf(directory);
    const actsAsOwner = identity.kind !== 'reader';
    const access = { nodeId, directory, isWritable: writable, actsAsOwner };
    const use = { attempt, account, path };
    if (!isInside(path, directory) || !isPermitted(shares, { ...access, uses: [use] }))
      throw new MusterError('PERMISSION_DENIED', `${path} is not served with this access`);
    assertServable(request);
    const needsNosuid = writable && identity.kind === 'writer';
    if (needsNosuid) assertNosuid(directory);
    using source = await openSharedPath(path, { create, writable, identity });
    using opened = openWithoutLinks(directory);
    assertSameShare(identity, opened.fd);
    const terms = termsOf(opened, identity);

    using _ = await lock.take();
    const table = readTable(runDirectory);
    const bootId = await readBootId();
    if (writable) claims.add(claimant, { writable: [...writtenPaths(table), path], resolved: [] });
    const wanted = { ...access, needsNosuid, terms };
    const existing = table.find(
      (it) => isDeepStrictEqual(it, { ...it, ...wanted }) && isAlive(it.server, bootId),
    );
    const id = existing?.id ?? randomBytes(16).toString('hex');
    const { address, server } = existing ?? (await this.#admit(opened, wanted));
    const uses = [...(existing?.uses ?? []).filter((it) => !isDeepStrictEqual(it, use)), use];
    const entry = { ...wanted, id, address, server, uses, usedAt: clock.wallNow() };
    await this.#store(id, entry);
    await this.#keepServer(entry, `${identity.kind} ${directory}`, bootId);
    const isOwnHome =
      shares.served_directories?.[directory]?.users?.length === 1 &&
      !shares.open_directories?.includes(directory);
    return {
      id,
      subpath: relative(directory, path),
      isFile: fstatSync(source.fd).isFile(),
      // A setgid program would give a grantee the directory's group outside the share.
      allowsSetgid:
        identity.kind !== 'writer' && (isOwnHome || (fstatSync(opened.fd).mode & S_ISGID) !== 0),
    };
  }

  /** Keeps an export's server running, instead of any earlier server that was kept under this id. */
  async #keepServer(entry: StoredExport, id: string, bootId: string): Promise<void> {
    const table = readTable(this.#deps.runDirectory);
    const earlier = table.find((it) => it.id === id);
    if (isDeepStrictEqual(earlier?.server, entry.server)) return;
    if (earlier) await this.#revoke(earlier, isAlive(earlier.server, bootId));
    await this.#store(id, {
      ...entry,
      id,
      nodeId: noNode,
      address: unusedAddress(table),
      uses: [],
    });
  }

  /** Gives a new client an address on the directory's server, which is started if necessary. */
  async #admit(
    opened: Directory,
    { directory, terms, isWritable }: Pick<StoredExport, 'directory' | 'terms' | 'isWritable'>,
  ) {
    const { runDirectory } = this.#deps;
    const table = readTable(runDirectory);
    const bootId = await readBootId();
    const sibling = table.find(
      (it) =>
        it.directory === directory &&
        isDeepStrictEqual(it.terms, terms) &&
        isAlive(it.server, bootId),
    );
    const server =
      sibling?.server ?? (await startServer(opened, terms, join(runDirectory, tableName)));
    const address = unusedAddress(table);
    await admitClient(server, address, isWritable);
    return { server, address };
  }

  /** Serves an export again after its server has stopped. A writer cannot continue without its locks. */
  async #resume(stored: StoredExport): Promise<StoredExport | null> {
    const { directory, isWritable, terms, uses } = stored;
    if (isWritable || uses.length === 0) return null;
    try {
      using opened = openWithoutLinks(directory);
      if (inodeOf(opened) !== terms.inode) return null;
      return { ...stored, ...(await this.#admit(opened, stored)) };
    } catch (error) {
      this.#deps.log.warn('cannot serve a share again', { directory, problem: String(error) });
      return null;
    }
  }

  /** The entry is removed last, so that the next review repeats a revocation that has failed. */
  async #revoke({ id, server, address }: StoredExport, isRunning: boolean): Promise<void> {
    if (isRunning) await expelClient(server, address);
    await this.#store(id);
    const isUsed = readTable(this.#deps.runDirectory).some((it) => it.server.pid === server.pid);
    if (isRunning && !isUsed) sendSignal(server.pid, 'SIGTERM');
  }

  /** Replaces or removes an entry. */
  async #store(id: string, entry?: StoredExport): Promise<void> {
    const { runDirectory } = this.#deps;
    const table = readTable(runDirectory)
      .filter((it) => it.id !== id)
      .concat(entry ?? []);
    using run = Directory.open(runDirectory);
    await run.replaceFile(tableName, `${JSON.stringify(table)}\n`, 0o600);
    if (entry?.isWritable === false) await run.sync(tableName);
  }
}

const writtenPaths = (table: readonly ShareExport[]) =>
  table.flatMap(({ isWritable, uses }) => (isWritable ? uses.map(({ path }) => path) : []));

function unusedAddress(table: readonly StoredExport[]): string {
  const address = `127.${randomInt(1, 255)}.${randomInt(256)}.${randomInt(256)}`;
  return table.some((it) => it.address === address) ? unusedAddress(table) : address;
}

function openWithoutLinks(directory: string): Directory {
  using root = Directory.open('/');
  return root.openDirectory(directory.slice(1));
}

function assertNosuid(directory: string): void {
  const remedy = nosuidRemedy(directory);
  if (remedy === undefined) return;
  throw new MusterError(
    'PERMISSION_DENIED',
    `grantees can write to the served share ${directory} only while it is mounted nosuid`,
    { details: `on the node that serves it, ${remedy}` },
  );
}

/** The directory may have changed since it was shared. */
function assertServable({ directory, source, writable }: ExportRequest): void {
  const refusal = (details: string) =>
    new MusterError('UNSATISFIABLE', `cannot serve ${source}`, { details });
  const obstacle = servingObstacle(directory);
  if (obstacle && (writable || !obstacle.writes_only)) throw refusal(obstacle.reason);
  const { mountPoint = '/' } = mountOf(readMounts(), source) ?? {};
  if (!isInside(directory, mountPoint))
    throw refusal(`${mountPoint} is another file system; serve it as a share of its own`);
}
