import { limits } from '../../lib/limits.ts';
import {
  type Allocation,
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
import type { Regions } from './regions.ts';
import {
  type CopyGrant,
  type ReplicaClaim,
  type ReplicaRecord,
  replicaMark,
} from './replica-record.ts';

/** How often a machine looks after its replicas, and tells the others that it is there. */
const beatMs = 1000;
/** Whom a backup has not heard for so long, it asks to replace. Nothing is wrong when that is too early. */
const silentMs = 5000;
/** A primary that only lost the connection comes first. */
const closedMs = 1500;
/** A request that is not answered by then is told so: it may have happened. */
const timeoutMs = 30_000;
/** Between two attempts to find another machine. */
const seekMs = 5000;
/** A backup that takes longer to confirm is given up, also while it says something: requests wait for it. */
const lateMs = 20_000;
const pieceBytes = 48 << 10;
const epochBytes = 4;
/** Pieces on their way to a machine that is to have all of it. */
const piecesMax = 16;
/** Messages that it may not have confirmed, before programs wait for it. */
const behindMax = 64;

/** What is told to who asks for a region that another machine answers for. */
export const elsewhere = -1000;

/** What a primary tells its backup: first byte of the payload of COPY. */
const words = { here: 0, begin: 1, facts: 2, bytes: 3, grant: 4, freed: 5 } as const;

/** A connection with a machine that is to have a region, too. */
export interface BackupWire {
  /** What is sent is confirmed, in order. */
  send(payload: Uint8Array): void;
  close(): void;
}

export interface BackupEvents {
  /** It can be sent to. */
  opened(nodeId: string): void;
  /** The next of what was sent is there. */
  confirmed(): void;
  /** Nothing is confirmed any more: it refused, is gone, or there is none. Once, and last of all. */
  closed(code: number): void;
}

/** What another machine is to have, too. */
export interface BackedRegion {
  readonly handle: Handle;
  readonly owner: string;
  readonly sizeBytes: number;
}

export interface ReplicasDeps {
  readonly regions: Regions;
  readonly nodeId: string;
  nowMs(): number;
  after(delayMs: number, run: () => void): () => void;
  /** Asks the cluster; undefined: it does not answer. */
  claim(
    handle: Handle,
    claim: ReplicaClaim,
    done: (record: ReplicaRecord | null | undefined) => void,
  ): void;
  /** Finds another machine with room, and connects. Tells of it later, never at once. */
  open(region: BackedRegion, events: BackupEvents): BackupWire;
}

interface Waiting {
  /** Of the backup: so much has to be confirmed. */
  readonly count: number;
  readonly sinceMs: number;
  readonly done: (code: number) => void;
}

interface Backup {
  nodeId: string;
  wire: BackupWire | null;
  sent: number;
  confirmed: number;
  copiedBytes: number;
  /** So much it has to confirm next, and since when. */
  awaited: number;
  awaitedMs: number;
  /** It may be asked to take over: nothing is answered that it has not confirmed. */
  isNeeded: boolean;
  isGone: boolean;
}

/** A region that this machine answers for. */
interface Led {
  readonly handle: Handle;
  /** 0: the cluster does not know it yet. */
  epoch: number;
  backup: Backup | null;
  waiting: Waiting[];
  /** Something was sent that nobody waits for yet. */
  isFresh: boolean;
  isFreed: boolean;
  cancelSeek: () => void;
}

/** A region that another machine answers for. */
interface Followed {
  readonly handle: Handle;
  /** Whoever brings it. */
  readonly from: string;
  /** Since which epoch that one answers for it, as the cluster says. */
  readonly since: number;
  readonly epoch: number;
  heardMs: number;
  isClosed: boolean;
  isAsking: boolean;
}

/**
 * Regions that two machines have. The primary answers once the backup has what was asked for, also a read:
 * so whoever was replaced unawares answers nothing. Who loses the other asks the cluster, which gives the
 * region to the first that asks. Nothing depends on clocks but how long that takes.
 */
export class Replication {
  readonly #deps: ReplicasDeps;
  /** By key. */
  readonly #led = new Map<number, Led>();
  readonly #followed = new Map<number, Followed>();
  /** Keys of regions that others answer for now. */
  readonly #elsewhere = new Set<number>();
  /** They are no machines of the cluster any more. */
  #removedNodes: readonly string[] = [];
  #isBeating = false;

  constructor(deps: ReplicasDeps) {
    this.#deps = deps;
  }

  get isFull(): boolean {
    return this.#led.size + this.#followed.size >= limits.memoryReplicatedMax;
  }

  /** Does another machine answer for it now? */
  isElsewhere({ key }: Handle): boolean {
    // Asked for each request, and mostly there is none.
    if (this.#elsewhere.size + this.#followed.size === 0) return false;
    return this.#elsewhere.has(key) || this.#followed.has(key);
  }

  /** Does this machine answer for it? */
  isLed({ key }: Handle): boolean {
    return this.#led.has(key);
  }

  /** Has this machine all that another one answers with? */
  isFollowed({ key }: Handle): boolean {
    return this.#followed.has(key);
  }

  /** Lets a new region have a backup: `whenSafe` says how that went. */
  begin(handle: Handle): void {
    this.#lead(handle, 0);
  }

  /** What they have counts no more, and they are told nothing from now on: others are to have it. */
  removed(nodeIds: readonly string[]): void {
    this.#removedNodes = nodeIds;
    for (const { backup } of this.#led.values())
      if (backup !== null && nodeIds.includes(backup.nodeId)) backup.wire?.close();
  }

  #lead(handle: Handle, epoch: number): void {
    const led: Led = {
      handle,
      epoch,
      backup: null,
      waiting: [],
      isFresh: false,
      isFreed: false,
      cancelSeek: () => {},
    };
    this.#led.set(handle.key, led);
    this.#tellCount(led);
    this.#beatOn();
    this.#seek(led);
  }

  /** The same for several regions. */
  whenAllSafe(handles: readonly Handle[], done: (code: number) => void): void {
    let left = handles.length;
    let worst = 0;
    for (const handle of handles) {
      this.whenSafe(handle, (code) => {
        left -= 1;
        worst = Math.min(worst, code);
        if (left === 0) done(worst);
      });
    }
  }

  /**
   * Calls back with 0 once what was asked for until now cannot be lost with one machine. Else with a code of
   * `memoryErrors`, or `elsewhere`: nobody may be told anything of it.
   */
  whenSafe(handle: Handle, done: (code: number) => void): void {
    const led = this.#led.get(handle.key);
    if (!led) {
      done(this.isElsewhere(handle) ? elsewhere : 0);
      return;
    }
    const { backup } = led;
    const isNew = led.epoch === 0;
    // One that is still to have all of it sets the pace, too: what is sent to it must not pile up.
    const isBehind = backup !== null && backup.sent - backup.confirmed > behindMax;
    if (!isNew && !backup?.isNeeded && !isBehind) {
      done(0);
      return;
    }
    if (!led.isFresh && backup) this.#send(led, words.here);
    led.isFresh = false;
    const count = isNew ? Number.POSITIVE_INFINITY : (backup?.sent ?? Number.POSITIVE_INFINITY);
    led.waiting.push({ count, sinceMs: this.#deps.nowMs(), done });
  }

  /** Bytes of a region are other ones. */
  changed({ key }: Handle, offset: number, bytes: Uint8Array): void {
    const led = this.#led.get(key);
    if (!led) return;
    for (let from = 0; from < bytes.length; from += pieceBytes) {
      const piece = bytes.subarray(from, from + pieceBytes);
      this.#tell(led, words.bytes, encodeWrite(offset + from, piece));
    }
  }

  /** Size or lease are other ones. */
  factsChanged({ key }: Handle): void {
    const led = this.#led.get(key);
    if (led) this.#tell(led, words.facts, this.#factsOf(led));
  }

  granted({ key }: Handle, whom: string, allowed: number): void {
    const led = this.#led.get(key);
    if (led) this.#tell(led, words.grant, encodeGrant({ whom, rights: allowed }));
  }

  freed({ key }: Handle): void {
    this.#followed.delete(key);
    const led = this.#led.get(key);
    if (!led) return;
    this.#tell(led, words.freed);
    led.isFreed = true;
    led.cancelSeek();
    this.#giveUp(led);
  }

  /** Until the cluster has forgotten it, a backup that was cut off may still ask for it. */
  #giveUp(led: Led): void {
    const { handle, epoch } = led;
    this.#deps.claim(handle, { kind: 'freed', epoch }, (record) => {
      if (record === undefined) this.#later(() => this.#giveUp(led));
      else if (record?.primary === this.#deps.nodeId) {
        led.epoch = record.epoch;
        this.#giveUp(led);
      } else {
        this.#led.delete(handle.key);
        led.backup?.wire?.close();
        this.#release(led, record === null ? 0 : elsewhere);
      }
    });
  }

  #later(run: () => void): void {
    this.#deps.after(beatMs, run);
  }

  #seek(led: Led): void {
    const { regions, open } = this.#deps;
    const slot = regions.slotOf(led.handle);
    const backup: Backup = {
      nodeId: '',
      wire: null,
      sent: 0,
      confirmed: 0,
      isNeeded: false,
      isGone: false,
      awaited: 0,
      awaitedMs: this.#deps.nowMs(),
      // A new one is zero there, too.
      copiedBytes: led.epoch === 0 ? regions.sizeOf(slot) : 0,
    };
    led.backup = backup;
    const region = { owner: this.#ownerOf(led), sizeBytes: regions.sizeOf(slot) };
    backup.wire = open(
      { handle: led.handle, ...region },
      {
        opened: (nodeId) => {
          if (backup.isGone || led.isFreed) return;
          if (this.#removedNodes.includes(nodeId)) return backup.wire?.close();
          backup.nodeId = nodeId;
          this.#send(led, words.begin, this.#factsOf(led));
          for (const [whom, allowed] of regions.grantsOf(slot))
            this.#send(led, words.grant, encodeGrant({ whom, rights: allowed }));
        },
        confirmed: () => {
          backup.confirmed += 1;
          if (!backup.isGone) this.#confirmed(led, backup);
        },
        closed: (code) => this.#lost(led, backup, code),
      },
    );
  }

  #confirmed(led: Led, backup: Backup): void {
    if (led.isFreed || led.epoch > 0) {
      while ((led.waiting[0]?.count ?? Number.POSITIVE_INFINITY) <= backup.confirmed)
        led.waiting.shift()?.done(0);
    }
    if (led.isFreed || backup.isNeeded) return;
    const { regions } = this.#deps;
    const slot = regions.slotOf(led.handle);
    const size = regions.sizeOf(slot);
    while (backup.copiedBytes < size && backup.sent - backup.confirmed < piecesMax) {
      const offset = backup.copiedBytes;
      const start = regions.memory.startOf(slot) + backup.copiedBytes;
      const length = Math.min(pieceBytes, size - offset);
      const bytes = regions.memory.bytesOf(slot).subarray(start, start + length);
      this.#send(led, words.bytes, encodeWrite(offset, bytes));
      backup.copiedBytes += length;
    }
    if (backup.copiedBytes < size || backup.confirmed < backup.sent) return;
    // From here on, whatever the cluster says: it may be granted, and the answer be lost.
    backup.isNeeded = true;
    this.#join(led, backup);
  }

  #join(led: Led, backup: Backup): void {
    const { nodeId, claim } = this.#deps;
    const wanted = { backup: backup.nodeId, owner: this.#ownerOf(led) };
    claim(led.handle, { kind: 'join', epoch: led.epoch, ...wanted }, (record) => {
      if (backup.isGone || led.isFreed) return;
      if (record === undefined) this.#later(() => backup.isGone || this.#join(led, backup));
      else if (record?.primary === nodeId && record.backup === backup.nodeId) {
        const isNew = led.epoch === 0;
        led.epoch = record.epoch;
        this.#tellCount(led);
        if (isNew) this.#release(led, 0);
      } else {
        backup.wire?.close();
        this.#lost(led, backup, memoryErrors.NOMEM);
      }
    });
  }

  #lost(led: Led, backup: Backup, code: number): void {
    if (backup.isGone) return;
    backup.isGone = true;
    if (led.isFreed) return;
    if (backup.isNeeded) this.#goAlone(led);
    else if (led.epoch === 0) this.#abandon(led, code);
    else {
      this.#release(led, 0);
      this.#seekLater(led);
    }
  }

  /** A new region that nobody else has room for. */
  #abandon(led: Led, code: number): void {
    this.#led.delete(led.handle.key);
    this.#deps.regions.drop(led.handle);
    this.#release(led, code < 0 ? code : memoryErrors.TIMEOUT);
  }

  #seekLater(led: Led): void {
    led.backup = null;
    this.#tellCount(led);
    led.cancelSeek = this.#deps.after(seekMs, () => this.#seek(led));
  }

  #goAlone(led: Led): void {
    const { nodeId, claim } = this.#deps;
    claim(led.handle, { kind: 'alone', epoch: led.epoch }, (record) => {
      if (led.isFreed) return;
      if (record === undefined) this.#later(() => led.isFreed || this.#goAlone(led));
      else if (record === null && led.epoch === 0) this.#abandon(led, memoryErrors.TIMEOUT);
      else if (record?.primary !== nodeId) this.#leave(led);
      else {
        led.epoch = record.epoch;
        if (record.backup !== null) this.#goAlone(led);
        else {
          this.#release(led, 0);
          this.#seekLater(led);
        }
      }
    });
  }

  /** Another machine answers for it: what was not answered here never will be. */
  #leave(led: Led): void {
    const { key } = led.handle;
    this.#led.delete(key);
    this.#moved(key);
    this.#deps.regions.drop(led.handle);
    this.#release(led, elsewhere);
  }

  #moved(key: number): void {
    this.#elsewhere.add(key);
    const [oldest] = this.#elsewhere;
    if (this.#elsewhere.size > limits.memoryReplicatedMax && oldest !== undefined)
      this.#elsewhere.delete(oldest);
  }

  #release(led: Led, code: number): void {
    for (const { done } of led.waiting.splice(0)) done(code);
  }

  #tellCount({ handle, backup }: Led): void {
    this.#deps.regions.replicated(handle, backup?.isNeeded ? 2 : 1);
  }

  #ownerOf({ handle }: Led): string {
    const { regions } = this.#deps;
    return regions.ownerNameOf(regions.slotOf(handle)) ?? '';
  }

  #factsOf(led: Led): Uint8Array {
    const { regions, nowMs } = this.#deps;
    const slot = regions.slotOf(led.handle);
    const facts = regions.factsOf(slot, null, Math.floor(nowMs() / 1000));
    return encodeFacts({ ...facts, epoch: led.epoch + 1 });
  }

  #tell(led: Led, word: number, payload?: Uint8Array): void {
    this.#send(led, word, payload);
    led.isFresh = true;
  }

  #send({ backup }: Led, word: number, payload: Uint8Array = new Uint8Array(0)): void {
    // It is told all that there is once it can be.
    if (backup === null || backup.nodeId === '') return;
    backup.sent += 1;
    if (backup.isGone) return;
    const message = new Uint8Array(1 + payload.length);
    message[0] = word;
    message.set(payload, 1);
    backup.wire?.send(message);
  }

  /**
   * What the primary tells. Returns 0, or why not, as a code of `memoryErrors`.
   * @param from who that is: the cluster has let it in for this region
   */
  received(from: string, handle: Handle, message: Uint8Array, letIn: CopyGrant): number {
    const { regions, nowMs } = this.#deps;
    const payload = message.subarray(1);
    const nowSeconds = Math.floor(nowMs() / 1000);
    if (message[0] === words.begin) return this.#follow(from, handle, payload, letIn);
    const followed = this.#followed.get(handle.key);
    if (followed?.from !== from || followed.handle.node !== handle.node)
      return memoryErrors.NOTFOUND;
    followed.heardMs = nowMs();
    switch (message[0]) {
      case words.here:
        return 0;
      case words.bytes: {
        if (payload.length < 8) return memoryErrors.INVALID;
        const offset = readUint64(viewOf(payload), 0);
        return regions.overwrite(handle, offset, payload.subarray(8));
      }
      case words.facts: {
        const facts = decodeFacts(payload);
        return facts ? regions.adjust(handle, facts, nowSeconds) : memoryErrors.INVALID;
      }
      case words.grant: {
        const grant = decodeGrant(payload);
        const most = rights.read | rights.write;
        if (grant === null || grant.rights > most) return memoryErrors.INVALID;
        return Math.min(0, regions.grant(regions.slotOf(handle), grant.whom, grant.rights));
      }
      case words.freed:
        this.#forget(followed);
        return 0;
      default:
        return memoryErrors.INVALID;
    }
  }

  #follow(from: string, handle: Handle, payload: Uint8Array, { since, owner }: CopyGrant): number {
    const { regions, nowMs } = this.#deps;
    const facts = decodeFacts(payload);
    if (facts === null) return memoryErrors.INVALID;
    const before = this.#followed.get(handle.key);
    // A region of others with this key, or one that somebody else has answered for since: neither is its own.
    if (before && (before.handle.node !== handle.node || before.since > since))
      return memoryErrors.BUSY;
    if (before) this.#forget(before);
    if (this.isFull) return memoryErrors.QUOTA;
    const now = Math.floor(nowMs() / 1000);
    const code = regions.follow(handle, { ...facts, owner }, `${replicaMark}${from}`, now);
    if (code < 0) return code;
    const { epoch } = facts;
    const state = { heardMs: nowMs(), isClosed: false, isAsking: false };
    this.#followed.set(handle.key, { handle, from, since, epoch, ...state });
    this.#elsewhere.delete(handle.key);
    this.#beatOn();
    return 0;
  }

  /** The connection by which the primary told of it is closed. */
  closed(from: string, { key }: Handle): void {
    const followed = this.#followed.get(key);
    if (followed?.from === from) followed.isClosed = true;
  }

  #forget({ handle }: Followed): void {
    this.#followed.delete(handle.key);
    this.#deps.regions.drop(handle);
  }

  #take(followed: Followed): void {
    const { nodeId, regions, claim } = this.#deps;
    const { handle, epoch } = followed;
    followed.isAsking = true;
    claim(handle, { kind: 'take', epoch }, (record) => {
      followed.isAsking = false;
      // The primary may have begun anew meanwhile.
      if (record === undefined || this.#followed.get(handle.key) !== followed) return;
      if (record?.primary !== nodeId) {
        this.#forget(followed);
        return;
      }
      this.#followed.delete(handle.key);
      regions.wake(handle.key);
      this.#lead(handle, record.epoch);
    });
  }

  #lookAfter(backup: Backup): void {
    const nowMs = this.#deps.nowMs();
    if (backup.nodeId !== '' && backup.confirmed >= backup.awaited) {
      backup.awaited = backup.sent;
      backup.awaitedMs = nowMs;
    } else if (nowMs - backup.awaitedMs >= lateMs) backup.wire?.close();
  }

  #beatOn(): void {
    if (this.#isBeating) return;
    this.#isBeating = true;
    this.#later(() => this.#beat());
  }

  #beat(): void {
    this.#isBeating = false;
    const nowMs = this.#deps.nowMs();
    for (const led of this.#led.values()) {
      if (led.backup?.isGone === false) {
        this.#send(led, words.here);
        this.#lookAfter(led.backup);
      }
      const isLate = ({ sinceMs }: Waiting) => nowMs - sinceMs >= timeoutMs;
      while (led.waiting[0] && isLate(led.waiting[0]))
        led.waiting.shift()?.done(memoryErrors.TIMEOUT);
    }
    for (const followed of this.#followed.values()) {
      const unheardMs = nowMs - followed.heardMs;
      const isOver = unheardMs >= (followed.isClosed ? closedMs : silentMs);
      if (isOver && !followed.isAsking) this.#take(followed);
    }
    if (this.#led.size + this.#followed.size > 0) this.#beatOn();
  }
}

/** What a backup has to know of a region beside its bytes. */
export interface FollowedFacts extends Allocation {
  readonly epoch: number;
}

function encodeFacts({ epoch, ...facts }: FollowedFacts): Uint8Array {
  const rest = encodeAllocation({ ...facts, isPersistent: false, replicas: 1 });
  const payload = new Uint8Array(epochBytes + rest.length);
  viewOf(payload).setUint32(0, epoch);
  payload.set(rest, epochBytes);
  return payload;
}

/** What size a region is to have, new or not, if such a message says so. */
export function sizeToldIn(
  message: Uint8Array,
): { readonly size: number; readonly isNew: boolean } | null {
  const isNew = message[0] === words.begin;
  const facts = isNew || message[0] === words.facts ? decodeFacts(message.subarray(1)) : null;
  return facts && { size: facts.size, isNew };
}

function decodeFacts(payload: Uint8Array): FollowedFacts | null {
  if (payload.length < epochBytes) return null;
  const facts = decodeAllocation(payload.subarray(epochBytes));
  const isLasting = facts?.lease === leases.time || facts?.lease === leases.untilFreed;
  if (!facts || !isLasting) return null;
  return { ...facts, epoch: viewOf(payload).getUint32(0) };
}
