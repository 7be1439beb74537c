/**
 * Orders the attribute responses for one path, so that its size never changes during a read(2).
 *
 * The kernel sets a new size before it drops the last cached page, which is padded with zeros, and a
 * concurrent read(2) would return them. Every read(2) begins with an FSTAT, whereas stat(2), fstat(2) and
 * open(2) send an LSTAT. The queue therefore works like a readers-writer lock:
 *
 * - A new size waits until every read has ended, which a CLOSE proves.
 * - Reads then run one at a time until the stale page is gone. A read from a newly opened handle proves
 *   that, because open(2) drops all cached pages.
 *
 * Without such proof, each response is followed by a pause of `turnMs`. Page faults and sendfile(2) send no
 * FSTAT, so the only proof for a file that is read in those ways is a READ of the stale page.
 */
import type { OpenFile } from './sftp-open-files.ts';
import { openFlags, packetOf, type RelayPorts, sizeOf, types, withSize } from './sftp-packets.ts';

/** How old the size of an open file may be. Without a cache, each read(2) would cost a round trip. */
export const cacheMs = 1000;
/** The time that a process has to act on a response. It needs microseconds once it runs. */
const turnMs = 10;
/** How long a response waits for READs of other pages than the last. */
const readsMsMax = 1000;
/** How long a response waits for the kernel to apply the size that it will report. */
const overtakenMsMax = 100;
/** Only a hostile client has this many unanswered requests. */
const queuedMax = 1024;
const never = Number.NEGATIVE_INFINITY;

export interface PathActivity {
  /** The number of handles that are open for reading. */
  readers(): number;
  /** Whether the request opened one of those handles. */
  isOpenRequest(id: number): boolean;
  /** How much of an acknowledged append the server has not been sent. */
  heldBytes(): number;
  /** When sshfs last had no free thread. */
  saturatedAtMs(): number;
}

export interface Response {
  readonly id: number;
  readonly attributes: Buffer;
  readonly requestedAtMs: number;
  /** The handle of an FSTAT. An LSTAT has none. */
  readonly file?: OpenFile;
}

type Queued = Response & { readonly queuedAtMs: number };
type ReadOutcome = 'complete' | 'short' | 'padded';

export class SizeQueue {
  readonly #ports: RelayPorts;
  readonly #path: PathActivity;
  readonly #queue: Queued[] = [];
  /** The handles that may be in read(2). An LSTAT that overlaps a read may be waiting for its page. */
  readonly #active = new Set<OpenFile | 'lstat'>();
  #responses = 0;
  /** The value of `#responses` after the latest FSTAT of each handle. */
  readonly #latestFstat = new WeakMap<OpenFile, number>();
  /** Whether a handle has read without an FSTAT since the path last had no readers. */
  #hasHiddenReads = false;
  #serverBytes = 0;
  /** The latest size that was sent to the kernel. */
  #sentBytes: number | undefined;
  #reads = 0;
  #lastPageReads = 0;
  /** How many further reads run one at a time. */
  #turns = 0;
  /** The size before the changes for which `#turns` remain. */
  #staleBytes = 0;
  /** Whether the kernel may lack `#sentBytes`. A program that maps that much would get SIGBUS. */
  #mayBeIgnored = false;
  #cancelTimer: (() => void) | undefined;
  /** Request ids increase, and open(2) waits for an LSTAT, so no OPEN after this id has completed. */
  #openedId = -1;
  /** The value of `#openedId` when the kernel last cached a page. */
  #cachedId = -1;
  /** The value of `#cachedId` when the size last changed. */
  #staleId = -1;
  #sentAtMs = never;
  #respondedAtMs = never;
  #readAtMs = never;
  /** The latest turn in which another node's change of the size may have taken effect. */
  #changedAtMs = never;
  /** When `#sentBytes` was last known to be current. */
  #confirmedAtMs = never;
  /** When the task last changed the file, or closed its last reader. */
  #invalidatedAtMs = never;
  #truncatedAtMs = never;

  constructor(ports: RelayPorts, path: PathActivity) {
    this.#ports = ports;
    this.#path = path;
  }

  /** Sends the response as soon as that is safe. */
  add(response: Response): void {
    this.#serverBytes = sizeOf(response.attributes);
    if (this.#isOpenedAfter(response.file, this.#staleId)) this.#turns = 0;
    const length = this.#queue.push({ ...response, queuedAtMs: this.#ports.clock.now() });
    if (length > queuedMax) this.#ports.abort();
    else this.#drain();
  }

  /**
   * Records a READ. The result takes the length of its data.
   *
   * If the file has shrunk, the kernel pads the data with zeros. It then lowers the size, unless it has
   * applied other attributes during the READ, in which case the program gets the zeros.
   */
  read(file: OpenFile, offset: number, lengthBytes: number): (dataBytes: number) => ReadOutcome {
    this.#beginRead(file);
    if (!this.#latestFstat.has(file)) this.#hasHiddenReads = true;
    const responses = this.#latestFstat.get(file) ?? this.#responses;
    const expectedBytes = Math.min(lengthBytes, (this.#sentBytes ?? 0) - offset);
    const isLastPage = expectedBytes < lengthBytes;
    this.#reads++;
    if (isLastPage) this.#lastPageReads++;
    if (this.#turns > 0 && isLastPage && offset <= this.#staleBytes) {
      this.#turns = 0;
      this.#drain();
    }
    return (dataBytes) => {
      const [nowMs, isShort] = [this.#ports.clock.now(), dataBytes < expectedBytes];
      this.#reads--;
      this.#readAtMs = nowMs;
      if (isLastPage) this.#lastPageReads--;
      // The process needs a turn to copy the last page.
      if (isLastPage || isShort) this.#respondedAtMs = nowMs;
      if (!isShort) return 'complete';
      this.#invalidate();
      this.#sentBytes = Math.min(this.#sentBytes ?? 0, offset + dataBytes);
      // A program's own truncation can overtake the readahead of a read that has already returned.
      if (nowMs - this.#truncatedAtMs < cacheMs) return 'short';
      const isAlone = [...this.#active].every((it) => it === file || it === 'lstat');
      return isAlone && responses === this.#responses ? 'short' : 'padded';
    };
  }

  /** Records a write by the task itself. */
  write(endBytes: number): void {
    if (this.#sentBytes !== undefined) this.#sentBytes = Math.max(this.#sentBytes, endBytes);
    this.#cachedId = this.#openedId;
    this.#invalidate();
  }

  /** Records a request with which the task may set the size. */
  truncate(): void {
    this.#truncatedAtMs = this.#ports.clock.now();
    this.#invalidate();
  }

  /** Records a CLOSE, after the handle has stopped counting as a reader. */
  close(file: OpenFile): void {
    this.#active.delete(file);
    if (this.#path.readers() === 0) {
      // The next reader may open another version.
      this.#invalidate();
      this.#hasHiddenReads = false;
    }
    this.#drain();
  }

  #invalidate(): void {
    this.#changedAtMs = never;
    this.#invalidatedAtMs = this.#ports.clock.now();
  }

  #beginRead(file: OpenFile): void {
    this.#active.add(file);
    this.#openedId = Math.max(this.#openedId, file.requestId);
    this.#cachedId = this.#openedId;
  }

  #drain(): void {
    const { clock } = this.#ports;
    this.#cancelTimer?.();
    for (let [first] = this.#queue; first; [first] = this.#queue) {
      const sent = this.#candidates(first).find((it) => this.#trySend(it));
      if (sent === undefined) {
        this.#cancelTimer = clock.after(Math.max(0, this.#turnLeftMs()), () => this.#drain());
        return;
      }
      this.#queue.splice(this.#queue.indexOf(sent), 1);
    }
  }

  #candidates(first: Queued): readonly Queued[] {
    const waitedMs = this.#ports.clock.now() - first.queuedAtMs;
    // Later responses may overtake for one turn, because they often lead to the proof that ends the wait.
    if (!this.#hasHiddenReads) return waitedMs < turnMs ? this.#queue : [first];
    // The kernel is least likely to ignore the newest response, and its size is current for all the others.
    const isChange = this.#sizeFor(first.file, sizeOf(first.attributes)) !== this.#sentBytes;
    return isChange || (this.#mayBeIgnored && waitedMs < overtakenMsMax)
      ? this.#queue.slice(-1)
      : [first];
  }

  /**
   * The kernel drops pages in order and waits for each one that is being read, so any READ keeps the stale
   * page in place. Page faults can send READs without end, so the wait for them is limited.
   */
  #turnLeftMs(): number {
    const nowMs = this.#ports.clock.now();
    const awaitsReads = nowMs - (this.#queue[0]?.queuedAtMs ?? nowMs) < readsMsMax;
    if ((awaitsReads ? this.#reads : this.#lastPageReads) > 0) return turnMs;
    return Math.max(this.#respondedAtMs, awaitsReads ? this.#readAtMs : never) + turnMs - nowMs;
  }

  #trySend({ id, attributes, requestedAtMs, file }: Response): boolean {
    const [nowMs, readers] = [this.#ports.clock.now(), this.#path.readers()];
    const isTurnOver = this.#turnLeftMs() <= 0;
    if (isTurnOver) this.#active.clear();
    const sizeBytes = this.#sizeFor(file, sizeOf(attributes));
    const isChange = sizeBytes !== (this.#sentBytes ?? sizeBytes);
    if (readers > 0 && (isChange || this.#turns > 0)) {
      const isCacheEmpty = this.#isOpenedAfter(file, this.#cachedId);
      const needsTurn = this.#hasHiddenReads || (file !== undefined && !isCacheEmpty);
      if (needsTurn ? !isTurnOver : this.#active.size > 0) return false;
      if (isChange) {
        this.#staleId = this.#cachedId;
        if (this.#turns === 0) this.#staleBytes = this.#sentBytes ?? 0;
        // The kernel ignores a response if it has applied another since the request, so every process may
        // need a turn before the size takes effect.
        this.#turns = 2 * (readers + this.#queue.length);
      }
      if (isCacheEmpty) this.#turns = 0;
      else if (needsTurn) this.#turns--;
      if (isChange || nowMs - this.#changedAtMs < cacheMs) this.#changedAtMs = nowMs;
    }
    // sshfs follows each OPEN with an LSTAT, whose response it keeps to itself.
    const isApplied = requestedAtMs > this.#sentAtMs && !this.#path.isOpenRequest(id - 1);
    if (isChange || isApplied) this.#mayBeIgnored = !isApplied;
    this.#sentAtMs = nowMs;
    this.#responses++;
    if (file) {
      this.#latestFstat.set(file, this.#responses);
      this.#beginRead(file);
    } else {
      this.#openedId = Math.max(this.#openedId, id);
      if (this.#active.size > 0) this.#active.add('lstat');
      if (readers > 0 && sizeBytes === this.#serverBytes) this.#confirmedAtMs = requestedAtMs;
    }
    this.#sentBytes = sizeBytes;
    this.#respondedAtMs = nowMs;
    this.#ports.toClient(packetOf(types.attrs, id, withSize(attributes, sizeBytes)));
    return true;
  }

  /** Returns the server's size, unless growth is postponed. */
  #sizeFor(file: OpenFile | undefined, measuredBytes: number): number {
    const nowMs = this.#ports.clock.now();
    // The handle's open(2) has already brought the size up to date.
    const canJoinReads =
      file !== undefined &&
      this.#active.size > 0 &&
      this.#confirmedAtMs > Math.max(this.#invalidatedAtMs, nowMs - cacheMs);
    // A READ may be waiting for a thread of sshfs. The previous change then waits for that page, and will
    // clear everything in it beyond its own size.
    const mayBeChanging =
      nowMs - this.#changedAtMs < cacheMs && nowMs - this.#path.saturatedAtMs() < 2 * turnMs;
    const sentBytes = this.#sentBytes ?? this.#serverBytes;
    if ((canJoinReads || mayBeChanging) && this.#path.heldBytes() === 0)
      return Math.min(sentBytes, this.#serverBytes);
    if (!this.#hasHiddenReads) return this.#serverBytes;
    // A program maps as much as fstat(2) returns, even if the kernel has ignored that size.
    return Math.min(Math.max(sentBytes, measuredBytes), this.#serverBytes);
  }

  #isOpenedAfter(file: OpenFile | undefined, id: number): boolean {
    if (file === undefined || this.#hasHiddenReads) return false;
    // For a created file, libfuse sends an FSTAT before open(2) has dropped the pages.
    return file.requestId > id && (file.flags & openFlags.create) === 0;
  }
}
