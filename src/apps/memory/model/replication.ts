/**
 * Synchronous primary-backup replication of regions. The controller records each region's primary
 * and backup, and a node changes that record by sending a claim (see `replica-record.ts`).
 *
 * On the primary, a region is in one of four states: seeking a backup, copying to the backup, in
 * sync, or waiting for permission to continue without a backup. On the backup, a region is either
 * receiving updates or waiting for permission to take over. Invariants:
 * - While the controller's record may list a backup, the primary responds to no request, including
 *   reads, until the backup has acknowledged it. A primary that has been replaced therefore serves
 *   nothing.
 * - A node that loses its peer sends a claim to the controller, which grants the first one for an
 *   epoch.
 * - Clocks affect only how long a failover takes, never its safety.
 */

import { memoryLimits } from '../../../domain/memory/limits.ts';
import {
  decodeAllocation,
  decodeGrant,
  encodeAllocation,
  encodeGrant,
  encodeWrite,
  type Handle,
  leases,
  memoryErrors,
  readUint64,
  rights,
  viewOf,
} from './frames.ts';
import type { BackupMetadata, ReplicatedRegionTable } from './region-table.ts';
import {
  type CopyGrant,
  type ReplicaClaim,
  type ReplicaRecord,
  replicaPrefix,
} from './replica-record.ts';

/** Interval of heartbeats and timeout checks. */
const heartbeatMs = 1000;
/**
 * A backup requests to become the primary after this long without a heartbeat. Requesting too early
 * is safe, because the controller grants only one claim per epoch.
 */
const takeoverAfterMs = 5000;
/**
 * Replaces `takeoverAfterMs` once the primary's connection has closed. The delay lets a primary
 * that is still alive send its own claim first.
 */
const takeoverAfterCloseMs = 1500;
/**
 * A request that has waited this long for replication fails with TIMEOUT, although it may have
 * taken effect.
 */
const timeoutMs = 30_000;
/** Delay between attempts to find a backup. */
const seekMs = 5000;
/**
 * A backup that lags for this long is dropped even if it is responsive, because requests wait for
 * it.
 */
const lagTimeoutMs = 20_000;
const chunkBytes = 48 << 10;
const epochBytes = 4;
/** Maximum number of unacknowledged chunks during the initial copy. */
const chunksInFlightMax = 16;
/**
 * Backpressure threshold. Client requests normally wait only for a backup that is in sync. With
 * more unacknowledged messages than this, they also wait during the initial copy, and a large write
 * waits between its chunks.
 */
const unacknowledgedMax = 64;

/** Internal result code: another node is the region's primary. */
export const notPrimaryCode = -1000;

/** The first byte of a COPY payload, which the primary sends to its backup. */
const opcodes = { heartbeat: 0, begin: 1, metadata: 2, bytes: 3, grant: 4, freed: 5 } as const;

/** The primary's connection to a backup. */
export interface BackupTransport {
  /** Sends a message. Messages are acknowledged in order. */
  send(payload: Uint8Array): void;
  close(): void;
}

export interface BackupEvents {
  /** Called when messages can be sent. */
  opened(nodeId: string): void;
  /** Called when the backup acknowledges the next message. */
  confirmed(): void;
  /**
   * Called once, as the last event, if the backup rejects a message, disconnects or cannot be
   * found.
   */
  closed(code: number): void;
}

/** A region that needs a backup. */
export interface BackedRegion {
  readonly handle: Handle;
  readonly owner: string;
  readonly sizeBytes: number;
}

export interface ReplicasDeps {
  readonly regions: ReplicatedRegionTable;
  readonly nodeId: string;
  nowMs(): number;
  after(delayMs: number, run: () => void): () => void;
  /** Sends a claim to the controller. Calls back with undefined if there is no response. */
  claim(
    handle: Handle,
    claim: ReplicaClaim,
    done: (record: ReplicaRecord | null | undefined) => void,
  ): void;
  /** Finds a node with capacity and connects to it. Never emits events synchronously. */
  open(region: BackedRegion, events: BackupEvents): BackupTransport;
}

interface Waiting {
  /** The request can complete once the backup has acknowledged this many messages. */
  readonly count: number;
  readonly sinceMs: number;
  readonly done: (code: number) => void;
}

interface Backup {
  nodeId: string;
  wire: BackupTransport | null;
  sent: number;
  confirmed: number;
  copiedBytes: number;
  /** The acknowledgement count that the backup must reach next. `expectedSinceMs` is when it was set. */
  expectedAckCount: number;
  expectedSinceMs: number;
  /**
   * Whether every response must wait for the backup's acknowledgement. True as soon as the
   * controller may have recorded this backup, which allows it to take over.
   */
  isAckRequired: boolean;
  isLost: boolean;
}

/** A region for which this node is the primary. */
interface PrimaryRegion {
  readonly handle: Handle;
  /** 0 until the controller has a record of the region. */
  epoch: number;
  backup: Backup | null;
  waiting: Waiting[];
  /**
   * Whether a change was sent to the backup since the last request began to wait. If not, the next
   * request sends a heartbeat, so that it has an acknowledgement to wait for.
   */
  hasUnawaitedMessage: boolean;
  isFreed: boolean;
  cancelBackupSearch: () => void;
}

/** A region for which this node is the backup. */
interface BackupRegion {
  readonly handle: Handle;
  /** The primary's node id. */
  readonly from: string;
  /** The epoch at which the controller allowed that primary to replicate. */
  readonly since: number;
  readonly epoch: number;
  lastMessageMs: number;
  isClosed: boolean;
  isClaimPending: boolean;
}

/** The replication state of one node, as primary for some regions and as backup for others. */
export class Replication {
  readonly #deps: ReplicasDeps;
  /** This map and the next are indexed by region key. */
  readonly #primaries = new Map<number, PrimaryRegion>();
  readonly #backups = new Map<number, BackupRegion>();
  /** Keys of the regions for which another node has replaced this node as the primary. */
  readonly #deposedKeys = new Set<number>();
  /** Ids of the nodes that have been removed from the cluster. */
  #removedNodes: readonly string[] = [];
  #isHeartbeatScheduled = false;

  constructor(deps: ReplicasDeps) {
    this.#deps = deps;
  }

  get isFull(): boolean {
    return this.#primaries.size + this.#backups.size >= memoryLimits.memoryReplicatedMax;
  }

  /** Returns whether another node is known to be the region's primary. */
  hasRemotePrimary({ key }: Handle): boolean {
    // Fast path: this runs for every request, and both collections are usually empty.
    if (this.#deposedKeys.size + this.#backups.size === 0) return false;
    return this.#deposedKeys.has(key) || this.#backups.has(key);
  }

  /** Returns whether this node is the region's primary. */
  isPrimary({ key }: Handle): boolean {
    return this.#primaries.has(key);
  }

  /** Returns whether this node holds a backup of the region. */
  isBackup({ key }: Handle): boolean {
    return this.#backups.has(key);
  }

  /** Starts replicating a new region. `whenReplicated` reports the result. */
  begin(handle: Handle): void {
    this.#becomePrimary(handle, 0);
  }

  /** Disconnects backups on removed or untrusted nodes, so that they get no more data and are replaced. */
  removed(nodeIds: readonly string[]): void {
    this.#removedNodes = nodeIds;
    for (const { backup } of this.#primaries.values())
      if (backup !== null && nodeIds.includes(backup.nodeId)) backup.wire?.close();
  }

  #becomePrimary(handle: Handle, epoch: number): void {
    const primary: PrimaryRegion = {
      handle,
      epoch,
      backup: null,
      waiting: [],
      hasUnawaitedMessage: false,
      isFreed: false,
      cancelBackupSearch: () => {},
    };
    this.#primaries.set(handle.key, primary);
    this.#updateReplicaCount(primary);
    this.#scheduleHeartbeat();
    this.#findBackup(primary);
  }

  /**
   * Like `whenReplicated`, for the regions of a batch of requests. The requests for one region share
   * one barrier. Reports the lowest code.
   */
  whenAllReplicated(handles: readonly Handle[], done: (code: number) => void): void {
    const regions = new Map(handles.map((handle) => [handle.key, handle]));
    let left = regions.size;
    let worst = 0;
    for (const handle of regions.values()) {
      this.whenReplicated(handle, (code) => {
        left -= 1;
        worst = Math.min(worst, code);
        if (left === 0) done(worst);
      });
    }
  }

  /**
   * Calls `done` with 0 once all requests so far would survive the loss of one node. Otherwise
   * calls it with a code from `memoryErrors`, or with `notPrimaryCode`, in which case the pending
   * responses must be discarded.
   */
  whenReplicated(handle: Handle, done: (code: number) => void): void {
    const primary = this.#primaries.get(handle.key);
    if (!primary) {
      done(this.hasRemotePrimary(handle) ? notPrimaryCode : 0);
      return;
    }
    const { backup } = primary;
    const isNew = primary.epoch === 0;
    // Apply backpressure during the initial copy too, so that unacknowledged messages do not pile
    // up.
    if (!isNew && !backup?.isAckRequired && !this.isBehind(handle)) {
      done(0);
      return;
    }
    if (!primary.hasUnawaitedMessage && backup) this.#send(primary, opcodes.heartbeat);
    primary.hasUnawaitedMessage = false;
    const count = isNew ? Number.POSITIVE_INFINITY : (backup?.sent ?? Number.POSITIVE_INFINITY);
    primary.waiting.push({ count, sinceMs: this.#deps.nowMs(), done });
  }

  /** Whether a writer must wait for the region's backup before it sends more. */
  isBehind({ key }: Handle): boolean {
    const backup = this.#primaries.get(key)?.backup;
    return backup ? backup.sent - backup.confirmed > unacknowledgedMax : false;
  }

  /** Replicates a write. */
  changed({ key }: Handle, offset: number, bytes: Uint8Array): void {
    const primary = this.#primaries.get(key);
    if (!primary) return;
    for (let from = 0; from < bytes.length; from += chunkBytes) {
      const chunk = bytes.subarray(from, from + chunkBytes);
      this.#replicate(primary, opcodes.bytes, encodeWrite(offset + from, chunk));
    }
  }

  /** Replicates a change of size or lease. */
  metadataChanged({ key }: Handle): void {
    const primary = this.#primaries.get(key);
    if (primary) this.#replicate(primary, opcodes.metadata, this.#metadataOf(primary));
  }

  granted({ key }: Handle, grantee: string, allowed: number): void {
    const primary = this.#primaries.get(key);
    if (primary) this.#replicate(primary, opcodes.grant, encodeGrant({ grantee, rights: allowed }));
  }

  freed({ key }: Handle): void {
    this.#backups.delete(key);
    const primary = this.#primaries.get(key);
    if (!primary) return;
    this.#replicate(primary, opcodes.freed);
    primary.isFreed = true;
    primary.cancelBackupSearch();
    this.#claimFreed(primary);
  }

  /**
   * Requests that the controller delete the record of a freed region, and retries until it does.
   * While the record exists, a partitioned backup could still take over the region.
   */
  #claimFreed(primary: PrimaryRegion): void {
    const { handle, epoch } = primary;
    this.#deps.claim(handle, { kind: 'freed', epoch }, (record) => {
      if (record === undefined) this.#later(() => this.#claimFreed(primary));
      else if (record?.primary === this.#deps.nodeId) {
        primary.epoch = record.epoch;
        this.#claimFreed(primary);
      } else {
        this.#primaries.delete(handle.key);
        primary.backup?.wire?.close();
        this.#release(primary, record === null ? 0 : notPrimaryCode);
      }
    });
  }

  #later(run: () => void): void {
    this.#deps.after(heartbeatMs, run);
  }

  #findBackup(primary: PrimaryRegion): void {
    const { regions, open } = this.#deps;
    const slot = regions.slotOf(primary.handle);
    const backup: Backup = {
      nodeId: '',
      wire: null,
      sent: 0,
      confirmed: 0,
      isAckRequired: false,
      isLost: false,
      expectedAckCount: 0,
      expectedSinceMs: this.#deps.nowMs(),
      // A new region is all zeros, so there is nothing to copy.
      copiedBytes: primary.epoch === 0 ? regions.sizeOf(slot) : 0,
    };
    primary.backup = backup;
    const region = { owner: this.#ownerOf(primary), sizeBytes: regions.sizeOf(slot) };
    backup.wire = open(
      { handle: primary.handle, ...region },
      {
        opened: (nodeId) => {
          if (backup.isLost || primary.isFreed) return;
          if (this.#removedNodes.includes(nodeId)) return backup.wire?.close();
          backup.nodeId = nodeId;
          this.#send(primary, opcodes.begin, this.#metadataOf(primary));
          for (const [grantee, allowed] of regions.grantsOf(slot))
            this.#send(primary, opcodes.grant, encodeGrant({ grantee, rights: allowed }));
        },
        confirmed: () => {
          backup.confirmed += 1;
          if (!backup.isLost) this.#confirmed(primary, backup);
        },
        closed: (code) => this.#backupLost(primary, backup, code),
      },
    );
  }

  #confirmed(primary: PrimaryRegion, backup: Backup): void {
    if (primary.isFreed || primary.epoch > 0) {
      while ((primary.waiting[0]?.count ?? Number.POSITIVE_INFINITY) <= backup.confirmed)
        primary.waiting.shift()?.done(0);
    }
    if (primary.isFreed || backup.isAckRequired) return;
    const { regions } = this.#deps;
    const slot = regions.slotOf(primary.handle);
    const size = regions.sizeOf(slot);
    while (backup.copiedBytes < size && backup.sent - backup.confirmed < chunksInFlightMax) {
      const offset = backup.copiedBytes;
      const start = regions.memory.startOf(slot) + backup.copiedBytes;
      const length = Math.min(chunkBytes, size - offset);
      const bytes = regions.memory.bytesOf(slot).subarray(start, start + length);
      this.#send(primary, opcodes.bytes, encodeWrite(offset, bytes));
      backup.copiedBytes += length;
    }
    if (backup.copiedBytes < size || backup.confirmed < backup.sent) return;
    // Require the backup's acknowledgements before sending the `join` claim, because the controller
    // may grant the claim even if its response is lost.
    backup.isAckRequired = true;
    this.#join(primary, backup);
  }

  #join(primary: PrimaryRegion, backup: Backup): void {
    const { nodeId, claim } = this.#deps;
    const fields = { backup: backup.nodeId, owner: this.#ownerOf(primary) };
    claim(primary.handle, { kind: 'join', epoch: primary.epoch, ...fields }, (record) => {
      if (backup.isLost || primary.isFreed) return;
      if (record === undefined) this.#later(() => backup.isLost || this.#join(primary, backup));
      else if (record?.primary === nodeId && record.backup === backup.nodeId) {
        const isNew = primary.epoch === 0;
        primary.epoch = record.epoch;
        this.#updateReplicaCount(primary);
        if (isNew) this.#release(primary, 0);
      } else {
        backup.wire?.close();
        this.#backupLost(primary, backup, memoryErrors.NOMEM);
      }
    });
  }

  #backupLost(primary: PrimaryRegion, backup: Backup, code: number): void {
    if (backup.isLost) return;
    backup.isLost = true;
    if (primary.isFreed) return;
    if (backup.isAckRequired) this.#claimWithoutBackup(primary);
    else if (primary.epoch === 0) this.#abandon(primary, code);
    else this.#continueAlone(primary);
  }

  /** Drops a new region for which no backup was found. */
  #abandon(primary: PrimaryRegion, code: number): void {
    this.#primaries.delete(primary.handle.key);
    this.#deps.regions.drop(primary.handle);
    this.#release(primary, code < 0 ? code : memoryErrors.TIMEOUT);
  }

  #continueAlone(primary: PrimaryRegion): void {
    // A released session continues at once, and must not wait for the lost backup again.
    this.#findBackupLater(primary);
    this.#release(primary, 0);
  }

  #findBackupLater(primary: PrimaryRegion): void {
    primary.backup = null;
    this.#updateReplicaCount(primary);
    primary.cancelBackupSearch = this.#deps.after(seekMs, () => this.#findBackup(primary));
  }

  #claimWithoutBackup(primary: PrimaryRegion): void {
    const { nodeId, claim } = this.#deps;
    claim(primary.handle, { kind: 'alone', epoch: primary.epoch }, (record) => {
      if (primary.isFreed) return;
      if (record === undefined)
        this.#later(() => primary.isFreed || this.#claimWithoutBackup(primary));
      else if (record === null && primary.epoch === 0) this.#abandon(primary, memoryErrors.TIMEOUT);
      else if (record?.primary !== nodeId) this.#stepDown(primary);
      else {
        primary.epoch = record.epoch;
        if (record.backup !== null) this.#claimWithoutBackup(primary);
        else this.#continueAlone(primary);
      }
    });
  }

  /**
   * Steps down because another node is the primary. Pending requests will not complete on this
   * node.
   */
  #stepDown(primary: PrimaryRegion): void {
    const { key } = primary.handle;
    this.#primaries.delete(key);
    this.#markDeposed(key);
    this.#deps.regions.drop(primary.handle);
    this.#release(primary, notPrimaryCode);
  }

  #markDeposed(key: number): void {
    this.#deposedKeys.add(key);
    const [oldest] = this.#deposedKeys;
    if (this.#deposedKeys.size > memoryLimits.memoryReplicatedMax && oldest !== undefined)
      this.#deposedKeys.delete(oldest);
  }

  #release(primary: PrimaryRegion, code: number): void {
    for (const { done } of primary.waiting.splice(0)) done(code);
  }

  #updateReplicaCount({ handle, backup }: PrimaryRegion): void {
    this.#deps.regions.replicated(handle, backup?.isAckRequired ? 2 : 1);
  }

  #ownerOf({ handle }: PrimaryRegion): string {
    const { regions } = this.#deps;
    return regions.ownerNameOf(regions.slotOf(handle)) ?? '';
  }

  #metadataOf(primary: PrimaryRegion): Uint8Array {
    const { regions, nowMs } = this.#deps;
    const slot = regions.slotOf(primary.handle);
    const metadata = regions.infoOf(slot, null, Math.floor(nowMs() / 1000));
    return encodeMetadata({ ...metadata, epoch: primary.epoch + 1 });
  }

  #replicate(primary: PrimaryRegion, opcode: number, payload?: Uint8Array): void {
    this.#send(primary, opcode, payload);
    primary.hasUnawaitedMessage = true;
  }

  #send({ backup }: PrimaryRegion, opcode: number, payload: Uint8Array = new Uint8Array(0)): void {
    // A backup that is not connected yet receives the full state once it is.
    if (backup === null || backup.nodeId === '') return;
    backup.sent += 1;
    if (backup.isLost) return;
    const message = new Uint8Array(1 + payload.length);
    message[0] = opcode;
    message.set(payload, 1);
    backup.wire?.send(message);
  }

  /**
   * Applies a COPY message from the primary. Returns 0 or a code from `memoryErrors`.
   * @param from The primary's node id. The controller has authorised it for this region.
   */
  received(from: string, handle: Handle, message: Uint8Array, copyGrant: CopyGrant): number {
    const { regions, nowMs } = this.#deps;
    const payload = message.subarray(1);
    const nowSeconds = Math.floor(nowMs() / 1000);
    if (message[0] === opcodes.begin) return this.#becomeBackup(from, handle, payload, copyGrant);
    const replica = this.#backups.get(handle.key);
    if (replica?.from !== from || replica.handle.node !== handle.node) return memoryErrors.NOTFOUND;
    replica.lastMessageMs = nowMs();
    switch (message[0]) {
      case opcodes.heartbeat:
        return 0;
      case opcodes.bytes: {
        if (payload.length < 8) return memoryErrors.INVALID;
        const offset = readUint64(viewOf(payload), 0);
        return regions.overwrite(handle, offset, payload.subarray(8));
      }
      case opcodes.metadata: {
        const metadata = decodeMetadata(payload);
        return metadata ? regions.updateBackup(handle, metadata, nowSeconds) : memoryErrors.INVALID;
      }
      case opcodes.grant: {
        const grant = decodeGrant(payload);
        const most = rights.read | rights.write;
        if (grant === null || grant.rights > most) return memoryErrors.INVALID;
        return Math.min(0, regions.grant(regions.slotOf(handle), grant.grantee, grant.rights));
      }
      case opcodes.freed:
        this.#dropBackup(replica);
        return 0;
      default:
        return memoryErrors.INVALID;
    }
  }

  #becomeBackup(
    from: string,
    handle: Handle,
    payload: Uint8Array,
    { since, owner }: CopyGrant,
  ): number {
    const { regions, nowMs } = this.#deps;
    const metadata = decodeMetadata(payload);
    if (metadata === null) return memoryErrors.INVALID;
    const before = this.#backups.get(handle.key);
    // Do not overwrite a different region with the same key, or a backup made by a later primary.
    if (before && (before.handle.node !== handle.node || before.since > since))
      return memoryErrors.BUSY;
    if (before) this.#dropBackup(before);
    if (this.isFull) return memoryErrors.QUOTA;
    const now = Math.floor(nowMs() / 1000);
    const code = regions.addBackup(handle, { ...metadata, owner }, `${replicaPrefix}${from}`, now);
    if (code < 0) return code;
    const { epoch } = metadata;
    const state = { lastMessageMs: nowMs(), isClosed: false, isClaimPending: false };
    this.#backups.set(handle.key, { handle, from, since, epoch, ...state });
    this.#deposedKeys.delete(handle.key);
    this.#scheduleHeartbeat();
    return 0;
  }

  /** Records that the connection from the primary has closed. */
  closed(from: string, { key }: Handle): void {
    const replica = this.#backups.get(key);
    if (replica?.from === from) replica.isClosed = true;
  }

  #dropBackup({ handle }: BackupRegion): void {
    this.#backups.delete(handle.key);
    this.#deps.regions.drop(handle);
  }

  #claimTakeover(replica: BackupRegion): void {
    const { nodeId, regions, claim } = this.#deps;
    const { handle, epoch } = replica;
    replica.isClaimPending = true;
    claim(handle, { kind: 'take', epoch }, (record) => {
      replica.isClaimPending = false;
      // Ignore the response if the primary has restarted the copy in the meantime.
      if (record === undefined || this.#backups.get(handle.key) !== replica) return;
      if (record?.primary !== nodeId) {
        this.#dropBackup(replica);
        return;
      }
      this.#backups.delete(handle.key);
      regions.activate(handle.key);
      this.#becomePrimary(handle, record.epoch);
    });
  }

  #checkLag(backup: Backup): void {
    const nowMs = this.#deps.nowMs();
    if (backup.nodeId !== '' && backup.confirmed >= backup.expectedAckCount) {
      backup.expectedAckCount = backup.sent;
      backup.expectedSinceMs = nowMs;
    } else if (nowMs - backup.expectedSinceMs >= lagTimeoutMs) backup.wire?.close();
  }

  #scheduleHeartbeat(): void {
    if (this.#isHeartbeatScheduled) return;
    this.#isHeartbeatScheduled = true;
    this.#later(() => this.#heartbeat());
  }

  #heartbeat(): void {
    this.#isHeartbeatScheduled = false;
    const nowMs = this.#deps.nowMs();
    for (const primary of this.#primaries.values()) {
      if (primary.backup?.isLost === false) {
        this.#send(primary, opcodes.heartbeat);
        this.#checkLag(primary.backup);
      }
      const isLate = ({ sinceMs }: Waiting) => nowMs - sinceMs >= timeoutMs;
      while (primary.waiting[0] && isLate(primary.waiting[0]))
        primary.waiting.shift()?.done(memoryErrors.TIMEOUT);
    }
    for (const replica of this.#backups.values()) {
      const silenceMs = nowMs - replica.lastMessageMs;
      const isTimedOut = silenceMs >= (replica.isClosed ? takeoverAfterCloseMs : takeoverAfterMs);
      if (isTimedOut && !replica.isClaimPending) this.#claimTakeover(replica);
    }
    if (this.#primaries.size + this.#backups.size > 0) this.#scheduleHeartbeat();
  }
}

function encodeMetadata({ epoch, ...metadata }: BackupMetadata): Uint8Array {
  const rest = encodeAllocation({ ...metadata, isPersistent: false, replicas: 1 });
  const payload = new Uint8Array(epochBytes + rest.length);
  viewOf(payload).setUint32(0, epoch);
  payload.set(rest, epochBytes);
  return payload;
}

/**
 * Returns the size that a COPY message requests for a new or resized region, or null for other
 * messages.
 */
export function requestedSizeIn(
  message: Uint8Array,
): { readonly size: number; readonly isNew: boolean } | null {
  const isNew = message[0] === opcodes.begin;
  const metadata =
    isNew || message[0] === opcodes.metadata ? decodeMetadata(message.subarray(1)) : null;
  return metadata && { size: metadata.size, isNew };
}

function decodeMetadata(payload: Uint8Array): BackupMetadata | null {
  if (payload.length < epochBytes) return null;
  const metadata = decodeAllocation(payload.subarray(epochBytes));
  const isDurable = metadata?.lease === leases.time || metadata?.lease === leases.untilFreed;
  if (!metadata || !isDurable) return null;
  return { ...metadata, epoch: viewOf(payload).getUint32(0) };
}
