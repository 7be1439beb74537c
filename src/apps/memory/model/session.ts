/**
 * The state machine for one connection to the memory server. It turns received bytes into requests and
 * decides when each may run. Framing rules are in `session-framing.ts`, shared state in `session-state.ts`,
 * and command handlers in `session-commands.ts` and `session-transfers.ts`.
 *
 * Input states:
 * - Header: the initial state. The session collects a header. An invalid header ends the session.
 * - Payload (`#head`): the session collects the payload, then executes the request.
 * - Postponed (`#postponed`): a complete request runs after memory has been prepared for it.
 * - Streamed write (`streamedWrite`): the data of a large WRITE goes into the region as it arrives.
 * - Skipping (`input.skipped`): the session discards the payload of a rejected request.
 *
 * These conditions suspend any input state:
 * - Waiting (`isWaiting`): for the cluster, the disk, the backup or region memory.
 * - Blocked (`isBlocked`): the socket is full, or a large READ is being streamed (`streamedRead`).
 * - Ended (`isEnded`): final. Later input and callbacks are ignored.
 *
 * Invariants:
 * - Requests run in order, and responses are sent in the same order.
 * - At most one wait is pending. The socket is paused while the session is waiting or blocked. During a
 *   wait for the backup, the pause begins only when more input arrives.
 * - A change to a persistent or replicated region is acknowledged only once the disk or the backup has it.
 *   The same applies to any response that reveals such a change.
 * - All sessions share one response buffer, so a session flushes it before returning to the event loop.
 * - Unconsumed input is copied before `received` returns.
 * - A streamed transfer looks up its region for every chunk, because the region may be freed or resized.
 */
import { copyOf } from '../../../lib/bytes.ts';
import {
  forwardTooLargeText,
  noBackupCapacityText,
  replicationErrorTexts,
  storeFailedText,
} from './errors.ts';
import {
  commands,
  decodeAllocation,
  encodeErrorPayload,
  frameMagic,
  type Header,
  headerBytes,
  memoryErrors,
  noHandle,
  readHandle,
  readHeader,
  rights,
  viewOf,
} from './frames.ts';
import { notPrimaryCode, requestedSizeIn } from './replication.ts';
import { RequestTimer } from './request-stats.ts';
import { execute, executeV1 } from './session-commands.ts';
import {
  addressesRegion,
  bufferedBytesMax,
  forwardedBytesMax,
  handleAt,
  headerProblem,
  headersOf,
  isMutation,
  isSizeFieldArgument,
  offsetBytes,
} from './session-framing.ts';
import { type SessionDeps, SessionState } from './session-state.ts';
import { beginWrite, continueRead, continueWrite } from './session-transfers.ts';

export class MemorySession {
  readonly #state: SessionState;
  readonly #timer: RequestTimer | null;
  /** The header of the request whose payload is still being received. */
  #head: Header | null = null;
  #postponed: { readonly head: Header; readonly payload: Uint8Array } | null = null;
  /** Number of stray bytes that Ether's client may send after a version 1 ALLOC or READ. */
  #strayBytes = 0;
  #isPaused = false;

  /**
   * @param name the identity of the client, if it is already known
   * @param allowsAnonymous whether the client may use memory without authenticating
   */
  constructor(deps: SessionDeps, name: string | null, allowsAnonymous: boolean) {
    this.#state = new SessionState(deps, name, allowsAnonymous, () =>
      this.#process(this.#state.now),
    );
    this.#timer = deps.stats ? new RequestTimer(deps.stats) : null;
  }

  /** True while a request is partly received or a response is partly sent. */
  get isBusy(): boolean {
    const { input, streamedWrite, isBlocked } = this.#state;
    return input.isPartial || this.#head !== null || streamedWrite !== null || isBlocked;
  }

  /** Bytes buffered for this connection. */
  get bufferedBytes(): number {
    const { input, output, forwardedBytes } = this.#state;
    return input.bufferedBytes + output.unsentBytes + forwardedBytes;
  }

  /**
   * @param chunk the caller may reuse it after this method returns
   * @param now in seconds, on the clock that `Regions` uses
   */
  received(chunk: Uint8Array, now: number): void {
    const { input, isEnded } = this.#state;
    if (isEnded) return;
    input.add(chunk, chunk.length, viewOf(chunk));
    this.#process(now);
    input.keep();
  }

  /** Continues after the socket has become writable. */
  drained(now: number): void {
    const state = this.#state;
    // If the session is waiting and has no unsent bytes, do nothing: the wait's callback will
    // resume it.
    if (!state.isBlocked || state.isEnded || (state.isWaiting && !state.output.hasBackpressure))
      return;
    state.output.drained();
    if (state.streamedRead !== null && !state.isWaiting) continueRead(state, state.streamedRead);
    this.#process(now);
  }

  /** Releases the resources of the connection after its socket has closed. */
  closed(): void {
    const { regions, primary, backedUp, user } = this.#state;
    this.#state.isEnded = true;
    if (primary !== null && backedUp !== null) regions.replicas?.closed(primary, backedUp);
    regions.closed(user);
    this.#state.clusterClient.relay?.close();
  }

  /** Holds the responses from offset `from` until their changes are on disk or on the backup. */
  #holdUntilDurable(from: number, isStored: boolean): void {
    const state = this.#state;
    const answers = state.output.responses.takeFrom(from);
    const handles = state.replicated.splice(0);
    const isNew = state.isNewReplicated && handles.length === 1;
    state.isNewReplicated = false;
    state.dependsOnUnstored = false;
    const { persistent, replicas } = state.regions;
    let text = storeFailedText;
    state.waitFor<number>(
      (done) => {
        const copied = (code: number) => {
          if (code < 0 || handles.length === 0 || replicas === null) {
            done(code);
            return;
          }
          text = noBackupCapacityText;
          replicas.whenAllReplicated(handles, done);
        };
        if (isStored) copied(0);
        else persistent.changes.whenStored(copied);
      },
      (code) => {
        // If another node has become the primary, close the connection instead of responding. ALLOC
        // is the exception, because its response holds only the handle, which stays valid after a
        // failover.
        if (code === notPrimaryCode && !isNew) state.end();
        else if (code < 0 && code !== notPrimaryCode) {
          const problem = replicationErrorTexts[code] ?? text;
          for (const head of headersOf(answers)) state.output.respondError(head, code, problem);
        } else {
          state.output.reserve(answers.length);
          state.output.responses.put(answers);
        }
      },
    );
  }

  /** Executes requests until the input runs out or the session blocks, then applies backpressure. */
  #process(now: number): void {
    const state = this.#state;
    state.now = now;
    const { changes } = state.regions.persistent;
    let { count } = changes;
    // Offset of the first response that must be held back, or -1.
    let from = -1;
    let awaitsOnlyBackup = false;
    while (state.isReady && this.#step()) {
      if (state.streamedWrite !== null && from < 0) {
        // Skip the chunks of a streamed write. Only the last chunk has a response, and that response
        // waits until all chunks are stored.
        ({ count } = changes);
        state.dependsOnUnstored = false;
        continue;
      }
      const isStored = changes.count === count && !state.dependsOnUnstored;
      if (isStored && state.replicated.length === 0) continue;
      if (from < 0) from = state.output.responses.lastStart;
      if (this.#head !== null || this.#canShareWait(from)) continue;
      this.#holdUntilDurable(from, isStored);
      awaitsOnlyBackup = isStored;
      ({ count } = changes);
      from = -1;
    }
    state.output.flush();
    if (state.isEnded) return;
    const isPaused = state.isBlocked || state.isWaiting;
    this.#timer?.endTurn(isPaused || this.#head !== null || state.streamedWrite !== null);
    if (isPaused === this.#isPaused) return;
    // Most clients send nothing while they wait for the backup, so pausing would be wasted work.
    if (awaitsOnlyBackup && state.isWaiting && !state.isBlocked && state.input.bufferedBytes === 0)
      return;
    this.#isPaused = isPaused;
    if (isPaused) state.wire.pause();
    else state.wire.resume();
  }

  /**
   * Returns true if the next request is already buffered and accesses the same region, so that both
   * responses can share one wait for the disk or the backup.
   */
  #canShareWait(from: number): boolean {
    const state = this.#state;
    const incoming = state.input;
    const { responses: answers } = state.output;
    if (!incoming.peek(headerBytes)) return false;
    const { version, command, flags, handle, size } = readHeader(incoming.view, incoming.start);
    const last = readHandle(answers.view, answers.lastStart + handleAt);
    const isSame = handle.node === last.node && handle.key === last.key;
    const isPlain = version === 2 && flags === 0 && size <= bufferedBytesMax;
    if (!isSame || !isPlain || !incoming.peek(headerBytes + size)) return false;
    if (command !== commands.READ && !isMutation(command)) return false;
    const length =
      size === 12 ? incoming.view.getUint32(incoming.start + headerBytes + offsetBytes) : 0;
    // Held responses must not be flushed to make room for the next one.
    const hasRoom = answers.hasRoomFor(headerBytes + bufferedBytesMax);
    return hasRoom && answers.length - from + length <= bufferedBytesMax;
  }

  /** Advances the state machine by one step. Returns false if more input is needed. */
  #step(): boolean {
    const state = this.#state;
    while (!this.#stepInChunk()) if (!state.isReady || !state.input.nextChunk()) return false;
    return true;
  }

  #stepInChunk(): boolean {
    const state = this.#state;
    const { unreadBytes: left } = state.input;
    if (this.#strayBytes > 0 && left > 0) {
      // Distinguish the stray bytes of Ether's client from a new frame by the first byte. Stray
      // bytes start with a malloc chunk size, whose low four bits never match those of the frame's
      // magic number.
      if (state.input.first !== frameMagic >>> 24) state.input.skipped = this.#strayBytes;
      this.#strayBytes = 0;
    }
    if (state.input.skipped > 0) return state.input.skip();
    if (state.streamedWrite !== null) return continueWrite(state, state.streamedWrite, left);
    if (this.#postponed !== null) {
      const { head, payload } = this.#postponed;
      this.#postponed = null;
      state.input.put(payload);
      this.#executeOrPostpone(head, true);
      return true;
    }
    if (this.#head === null) return state.input.take(headerBytes) && this.#acceptHeader();
    const head = this.#head;
    const isLoading = !state.isRemote && state.regions.isLoading(head.handle);
    if (isLoading && head.command !== commands.STAT) {
      state.waitFor<void>(state.untilLoaded(head.handle), () => {});
      return true;
    }
    const isLarge = head.size > bufferedBytesMax && !state.isRemote;
    const firstBytes = head.version === 1 ? 0 : offsetBytes;
    if (!state.input.take(isLarge ? firstBytes : head.size)) return false;
    this.#head = null;
    if (isLarge) beginWrite(state, head);
    else this.#executeOrPostpone(head);
    return true;
  }

  /** Postpones a request that needs slow preparation, so that other connections are served meanwhile. */
  #executeOrPostpone(head: Header, hasWaited = false): void {
    const state = this.#state;
    const isList = head.command === commands.LIST && state.regions.isListingSlow && !hasWaited;
    const untilTurn = isList ? (done: () => void) => state.memory.queueSlowOperation(done) : null;
    const wait = state.isRemote ? null : (untilTurn ?? this.#untilCapacity(head));
    if (wait === null) return execute(state, head);
    this.#postponed = { head, payload: copyOf(state.payload(head)) };
    state.waitFor<void>(wait, () => {});
  }

  /** Validates a complete header. Returns false if it closed the connection. */
  #acceptHeader(): boolean {
    const state = this.#state;
    const { view, start: at } = state.input;
    const head = readHeader(view, at);
    const isFrame = view.getUint32(at) === frameMagic;
    const problem = isFrame ? headerProblem(head) : 'invalid frame: the magic number is wrong';
    if (problem !== null) {
      // Send the error text even to a version 1 client, which expects no payload. The extra bytes
      // cannot desynchronise the client, because the connection closes next.
      const version = head.version === 1 ? 1 : 2;
      const echoed = isFrame ? head : { ...head, handle: noHandle, requestId: 0 };
      const payload = encodeErrorPayload({ code: memoryErrors.INVALID, text: problem });
      state.output.respond({ ...echoed, version }, payload, commands.ERROR);
      state.end();
      return false;
    }
    const { size, handle } = head;
    const isVersion2 = head.version === 2;
    this.#timer?.begin(head.command);
    state.isRemote =
      addressesRegion(head) &&
      (state.isRelayed(handle) ||
        (isVersion2 && state.clusterClient.canForward && state.regions.mayBeRemote(handle)));
    if (isSizeFieldArgument(head)) {
      this.#strayBytes = size;
      executeV1(state, head);
    } else {
      // A version 1 client cannot split a write, because its writes have no offset.
      if (state.isRemote && isVersion2 && size > offsetBytes + forwardedBytesMax) {
        state.output.respondError(head, memoryErrors.INVALID, forwardTooLargeText);
        state.input.skipped = size;
        return true;
      }
      this.#head = head;
    }
    return true;
  }

  /**
   * If the request allocates or resizes a region and needs slow preparation, starts that work and
   * returns a function for `waitFor`. Otherwise returns null.
   */
  #untilCapacity(head: Header): ((done: () => void) => void) | null {
    const state = this.#state;
    const { version, command, handle } = head;
    const isSized = command === commands.ALLOC || command === commands.REALLOC;
    if (version === 1 || !(isSized || command === commands.COPY)) return null;
    const payload = state.payload(head);
    const regions = state.regions;
    if (isSized) {
      const allocation = decodeAllocation(payload);
      const isNew = command === commands.ALLOC;
      const slot = isNew ? -1 : regions.find(handle, state.user, rights.own);
      return allocation === null || allocation.placement || (!isNew && slot < 0)
        ? null
        : regions.prepareAllocation(slot, allocation.size);
    }
    const declared = state.primary === null ? null : requestedSizeIn(payload);
    return (
      declared &&
      regions.prepareAllocation(declared.isNew ? -1 : regions.slotOf(handle), declared.size)
    );
  }
}
