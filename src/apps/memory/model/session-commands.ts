/** The command table of a memory session, and the handlers for commands that do not access region content. */

import { memoryLimits } from '../../../domain/memory/limits.ts';
import { copyOf } from '../../../lib/bytes.ts';
import {
  allocationErrorText,
  anonymousLeaseText,
  batchResizeText,
  defaultErrorTexts,
  forwardTooLargeText,
  gpuNotDurableText,
  gpuRequirementsText,
  invalidGrantText,
  invalidKeyText,
  nodeListTexts,
  persistentAndReplicatedText,
  placementRequirementsText,
  processTexts,
} from './errors.ts';
import {
  type Allocation,
  commands,
  decodeAllocation,
  decodeGrant,
  decodeText,
  encodeAllocation,
  encodeMemoryStats,
  encodeRegionInfo,
  gpuKeyMin,
  type Header,
  handleText,
  leases,
  memoryErrors,
  payloadBytesMax,
  readUint64,
  rights,
  sameLease,
  viewOf,
} from './frames.ts';
import { responseBufferBytesMax } from './outgoing.ts';
import { replicaPrefix } from './replica-record.ts';
import {
  empty,
  forwardedBytesMax,
  isMutation,
  offsetBytes,
  splitBatch,
} from './session-framing.ts';
import type { ForwardedResponse, SessionState } from './session-state.ts';
import { read, sendRange, storeRange, updateAtomically, write } from './session-transfers.ts';

const labelBytesMax = 64;
/** Limit for the payload of AUTH and GRANT. */
const namesBytesMax = 256;
/** Entries in one LIST response. */
const listedMax = 500;

interface Handler {
  /** The required payload size. If absent, the handler validates the payload. */
  readonly size?: number;
  readonly allowsUnauthenticated?: true;
  /** The command may wait, so it is not allowed in a batch. */
  readonly isUnbatchable?: true;
  readonly run: (session: SessionState, head: Header) => void;
}

/** The commands of protocol version 2. */
const handlers: Readonly<Partial<Record<number, Handler>>> = {
  [commands.PING]: {
    size: 0,
    allowsUnauthenticated: true,
    run: (session, head) => session.output.respond(head, empty, commands.PONG),
  },
  [commands.AUTH]: { allowsUnauthenticated: true, isUnbatchable: true, run: authenticate },
  [commands.ALLOC]: { run: allocate },
  [commands.FREE]: { size: 0, run: free },
  [commands.REALLOC]: { run: allocate },
  [commands.GRANT]: { run: grantRights },
  [commands.LIST]: { size: 4, isUnbatchable: true, run: list },
  [commands.WRITE]: { run: write },
  [commands.READ]: { size: 12, run: read },
  [commands.CAS]: { size: 24, run: updateAtomically },
  [commands.ADD]: { size: 16, run: updateAtomically },
  [commands.STAT]: { size: 0, run: stat },
  [commands.BATCH]: { isUnbatchable: true, run: batch },
  [commands.COPY]: { allowsUnauthenticated: true, isUnbatchable: true, run: applyCopy },
  [commands.NODE_LIST]: {
    size: 0,
    isUnbatchable: true,
    run: (session, head) => forward(session, head, nodeListTexts),
  },
  [commands.ROUTE_REQUEST]: { isUnbatchable: true, run: route },
  [commands.SPAWN]: clusterCommand(),
  [commands.PROC_STATUS]: clusterCommand(0),
  [commands.PROC_KILL]: clusterCommand(0),
  [commands.PROC_STDOUT]: clusterCommand(12),
  [commands.PROC_STDERR]: clusterCommand(12),
  [commands.PROC_WAIT]: clusterCommand(4),
  [commands.GPU_COUNT]: clusterCommand(0),
  [commands.GPU_INFO]: clusterCommand(4),
};

/** Returns a handler that forwards a process or GPU command to the cluster. */
function clusterCommand(size?: number): Handler {
  const run: Handler['run'] = (session, head) => forward(session, head, processTexts);
  return { isUnbatchable: true, run, ...(size !== undefined && { size }) };
}

/** Executes a request whose payload has arrived, or forwards it if its region is on another node. */
export function execute(session: SessionState, head: Header): void {
  if (head.version === 1) {
    executeV1(session, head);
    return;
  }
  if (session.isRemote) executeRemotely(session, head);
  else executeV2(session, head);
}

function executeRemotely(session: SessionState, head: Header): void {
  const { command, handle } = head;
  const isRead = command === commands.READ && head.size === 12;
  const length = isRead ? session.input.view.getUint32(session.input.start + offsetBytes) : 0;
  if (length > forwardedBytesMax)
    return session.output.respondError(head, memoryErrors.INVALID, forwardTooLargeText);
  const isBatch = command === commands.BATCH;
  if (isBatch && framesOfBatch(session, head) === null) return;
  // The region's node cannot tell that the client is anonymous, so check the lease here.
  if (command === commands.REALLOC && session.user.owner.name === null) {
    const { lease = sameLease } = decodeAllocation(session.payload(head)) ?? {};
    if (lease !== sameLease && lease !== leases.connection)
      return session.output.respondError(head, memoryErrors.DENIED, anonymousLeaseText);
  }
  const responseBytes = isBatch ? responseBufferBytesMax : length;
  if (session.isRelayed(handle)) relay(session, head, copyOf(session.payload(head)), responseBytes);
  else forward(session, head, defaultErrorTexts, responseBytes);
}

function executeV2(session: SessionState, head: Header): void {
  const request = handlers[head.command];
  if (request?.allowsUnauthenticated !== true && !session.requireClient(head)) return;
  if (request === undefined)
    return session.output.respondError(head, memoryErrors.INVALID, 'unknown command');
  const { size } = request;
  if (size === undefined || head.size === size) request.run(session, head);
  else session.output.respondError(head, memoryErrors.INVALID, sizeText(size));
}

/** Executes a request of version 1, the protocol of Ether's client. */
export function executeV1(session: SessionState, head: Header): void {
  const { command, size } = head;
  const regions = session.regions;
  if (command === commands.PING) session.output.respond(head, empty, commands.PONG);
  else if (!session.requireClient(head)) return;
  else if (command === commands.ALLOC) allocateV1(session, head);
  else if (session.isRemote) relayV1(session, head);
  else if (command === commands.FREE) free(session, head);
  else if (command === commands.READ) {
    const slot = session.findRegion(head, rights.read);
    if (slot >= 0)
      sendRange(session, head, slot, 0, Math.min(size, regions.sizeOf(slot), payloadBytesMax));
  } else if (command === commands.WRITE) {
    const slot = session.findRegion(head, rights.write);
    if (slot >= 0 && session.requireRange(head, slot, 0, size))
      storeRange(session, head, slot, 0, { from: session.input.start, length: size });
  } else session.output.respondError(head, memoryErrors.INVALID);
}

function free(session: SessionState, head: Header): void {
  const slot = session.findRegion(head, rights.own);
  if (slot < 0) return;
  session.regions.free(slot);
  session.output.respond(head, empty);
}

function allocateV1(session: SessionState, head: Header): void {
  const regions = session.regions;
  const wait = regions.prepareAllocation(-1, head.size);
  if (wait !== null) return session.waitFor<void>(wait, () => allocateV1(session, head));
  const allocation = { size: head.size, lease: leases.connection, seconds: 0 };
  const slot = regions.allocate(session.user, allocation, '', session.now);
  const isFull = slot === memoryErrors.NOMEM || slot === memoryErrors.QUOTA;
  if (isFull && mayPlace(session) && !session.memory.isDeviceMemory) {
    const placement = { selector: '', gpuIndex: null };
    relay(session, head, encodeAllocation({ ...allocation, label: '', placement }));
  } else if (slot < 0) session.output.respondError(head, slot);
  else session.output.respond({ ...head, handle: regions.handleOf(slot) }, empty);
}

/** Handles a version 1 FREE, READ or WRITE of a region on another node. */
function relayV1(session: SessionState, head: Header): void {
  const regionBytes = session.clusterClient.relay?.sizeOf(head.handle) ?? 0;
  if (head.command === commands.READ) {
    const size = Math.min(head.size, regionBytes, payloadBytesMax);
    relay(session, { ...head, size }, empty, size);
  } else if (head.command === commands.FREE) relay(session, head, empty);
  else if (head.size > regionBytes) session.output.respondError(head, memoryErrors.OVERFLOW);
  else relay(session, head, copyOf(session.payload(head)));
}

/**
 * Returns true if the cluster may place regions for this client. A client with a ticket or a node
 * certificate is excluded, because the relay would act with a different identity.
 */
function mayPlace({ clusterClient, user, output }: SessionState): boolean {
  const isEligible = clusterClient.canForward || user.owner.name === null;
  return isEligible && clusterClient.relay !== undefined && !output.isInBatch;
}

/** Handles an ALLOC for which the cluster selects the node. */
function place(session: SessionState, head: Header, allocation: Allocation): void {
  const { output, clusterClient } = session;
  const { lease, isOnGpu, placement } = allocation;
  const lengthMax = memoryLimits.memorySelectorLengthMax;
  if ((placement?.selector.length ?? 0) > lengthMax) {
    const text = `a node selector may have at most ${lengthMax} characters`;
    output.respondError(head, memoryErrors.INVALID, text);
  } else if (isOnGpu && (!clusterClient.canForward || output.isInBatch))
    output.respondError(head, memoryErrors.INVALID, gpuRequirementsText);
  else if (!mayPlace(session))
    output.respondError(head, memoryErrors.INVALID, placementRequirementsText);
  else if (lease === leases.connection) relay(session, head, copyOf(session.payload(head)));
  else if (clusterClient.canForward) forward(session, head, defaultErrorTexts);
  else output.respondError(head, memoryErrors.DENIED, anonymousLeaseText);
}

/** Handles COPY, which a region's primary sends to its backup. */
function applyCopy(session: SessionState, head: Header): void {
  const { replicas } = session.regions;
  const from = session.primary;
  if (replicas === null || from === null || session.scope?.has(handleText(head.handle)) !== true) {
    session.output.respondError(head, memoryErrors.DENIED);
    return;
  }
  session.backedUp = head.handle;
  const code = replicas.received(from, head.handle, session.payload(head), session.copyGrant);
  if (code < 0) session.output.respondError(head, code);
  else session.output.respond(head, empty);
}

/** Handles ALLOC and REALLOC. */
function allocate(session: SessionState, head: Header): void {
  const isNew = head.command === commands.ALLOC;
  const allocation = decodeAllocation(session.payload(head));
  const { isPersistent = false, replicas = 1, isOnGpu = false, label = '' } = allocation ?? {};
  const labelBytes = label === '' ? 0 : new TextEncoder().encode(label).length;
  const isPlaced = allocation?.placement !== undefined;
  const hasMore = labelBytes > 0 || isPersistent || replicas > 1 || isOnGpu || isPlaced;
  if (allocation === null || (hasMore && !isNew)) {
    session.output.respondError(head, memoryErrors.INVALID, 'invalid ALLOC or REALLOC payload');
    return;
  }
  if (labelBytes > labelBytesMax) {
    session.output.respondError(
      head,
      memoryErrors.INVALID,
      `a label may have at most ${labelBytesMax} bytes`,
    );
    return;
  }
  const isReplicated = replicas > 1;
  if (isReplicated && isPersistent)
    return session.output.respondError(head, memoryErrors.INVALID, persistentAndReplicatedText);
  const regions = session.regions;
  if (isPlaced || (isOnGpu && !session.memory.isDeviceMemory))
    return place(session, head, allocation);
  // A session that authenticated with a task's ticket records every handle that it allocates in
  // `scope`, so limit the number of allocations.
  if (isNew && (session.scope?.size ?? 0) > memoryLimits.memoryFilesPerTaskMax)
    return session.output.respondError(head, memoryErrors.QUOTA);
  const found = isNew ? 0 : session.findRegion(head, rights.own);
  if (found < 0) return;
  const size = regions.sizeOf(found);
  if (
    !isNew &&
    session.output.isInBatch &&
    session.memory.isSlowResize(found, size, allocation.size)
  )
    return session.output.respondError(head, memoryErrors.INVALID, batchResizeText);
  if (session.memory.isDeviceMemory && (isPersistent || isReplicated))
    return session.output.respondError(head, memoryErrors.INVALID, gpuNotDurableText);
  const slot = isNew
    ? regions.allocate(session.user, allocation, allocation.label, session.now)
    : regions.reallocate(found, session.user, allocation, session.now);
  if (slot < 0)
    session.output.respondError(
      head,
      slot,
      allocationErrorText(slot, allocation, session.user.owner.name),
    );
  else {
    const handle = regions.handleOf(slot);
    if (isReplicated) {
      session.replicated.push(handle);
      session.isNewReplicated = true;
    }
    session.scope?.set(handleText(handle), rights.read | rights.write | rights.own);
    session.output.respond({ ...head, handle }, empty);
  }
}

function grantRights(session: SessionState, head: Header): void {
  const grant = decodeGrant(session.payload(head));
  const most = rights.read | rights.write;
  const isName = grant !== null && /^(?:local$|[a-z]+:.)/.test(grant.grantee);
  if (!isName || grant.rights > most || head.size > namesBytesMax) {
    session.output.respondError(head, memoryErrors.INVALID, invalidGrantText);
    return;
  }
  const slot = session.findRegion(head, rights.own);
  const done = slot < 0 ? 0 : session.regions.grant(slot, grant.grantee, grant.rights);
  if (done < 0) session.output.respondError(head, done);
  else if (slot >= 0) session.output.respond(head, empty);
}

/** Describes a region, or the memory of the node if the request has no handle. */
function stat(session: SessionState, head: Header): void {
  const regions = session.regions;
  if (head.handle.key !== 0) {
    const slot = session.findRegion(head, 0);
    if (slot < 0) return;
    const info = regions.infoOf(slot, session.user, session.now);
    // A client without rights gets the same error as for a READ.
    if (info.rights === 0) session.output.respondError(head, memoryErrors.DENIED);
    else session.output.respond(head, encodeRegionInfo(info));
    return;
  }
  const { lentBytes, usedBytes, count, ownBytesMax } = regions;
  const ownBytes = session.user.owner.account.bytes;
  session.output.respond(
    head,
    encodeMemoryStats({ lentBytes, usedBytes, regions: count, ownBytes, ownBytesMax }),
  );
}

function list(session: SessionState, head: Header): void {
  if (session.scope !== null) return session.output.respondError(head, memoryErrors.DENIED);
  const cursor = session.input.view.getUint32(session.input.start);
  const { slots, next } = session.regions.list(cursor, session.user, listedMax);
  const info = slots.map((slot) =>
    encodeRegionInfo(session.regions.infoOf(slot, session.user, session.now)),
  );
  const payload = new Uint8Array(info.reduce((sum, { length }) => sum + length, 4));
  viewOf(payload).setUint32(0, next);
  let at = 4;
  for (const each of info) {
    payload.set(each, at);
    at += each.length;
  }
  session.output.respond(head, payload);
}

function authenticate(session: SessionState, head: Header): void {
  const { relay: relayed } = session.clusterClient;
  if (session.user.keys.length > 0 || relayed?.isEmpty === false || head.size > namesBytesMax) {
    session.output.respondError(
      head,
      memoryErrors.INVALID,
      'AUTH must precede any allocation and contain an API key',
    );
    return;
  }
  // Close the relay, because its connections are authenticated with the session's previous identity.
  relayed?.close();
  const key = decodeText(session.payload(head));
  session.waitFor<string | number>(
    (done) => session.clusterClient.identify(key, done),
    (response) => {
      // The identity has up to four lines: the name, the only region that the client may access,
      // the epoch and the region's owner. The controller builds it in `Memory.accessFor` and
      // `Memory.backupFor`.
      const fields = typeof response === 'string' ? response.split('\n') : [];
      const [name = '', only, since = 0, owner = ''] = fields;
      session.copyGrant = { since: Number(since), owner };
      session.scope = only === undefined ? null : new Map([[only, rights.read]]);
      session.primary = name.startsWith(replicaPrefix) ? name.slice(replicaPrefix.length) : null;
      if (typeof response === 'string') session.regions.owners.rename(session.user, name);
      if (response === memoryErrors.DENIED)
        session.output.respondError(head, response, invalidKeyText);
      else respondWithText(session, head, typeof response === 'string' ? name : response);
    },
  );
}

function route(session: SessionState, head: Header): void {
  const { node, key } = head.handle;
  const expectedSize = key === 0 ? 8 : 0;
  if (head.size !== expectedSize)
    return session.output.respondError(head, memoryErrors.INVALID, sizeText(expectedSize));
  const size = key === 0 ? readUint64(session.input.view, session.input.start) : 0;
  const handle = key === 0 ? '' : handleText(head.handle);
  session.waitFor<string | number>(
    (done) => session.clusterClient.route({ node, size, handle, isGpu: key >= gpuKeyMin }, done),
    (address) => respondWithText(session, head, address),
  );
}

/** Forwards a request to the cluster. `responseBytes` is the expected size of the response. */
function forward(
  session: SessionState,
  head: Header,
  texts: typeof defaultErrorTexts,
  responseBytes = 0,
): void {
  const payload = copyOf(session.payload(head));
  session.forwardedBytes = payload.length + responseBytes;
  session.waitFor<ForwardedResponse>(
    (done) => session.clusterClient.forward(head, payload, done),
    (response) => respondWithForwarded(session, head, response, texts),
  );
}

/** Like `forward`, for a region that ends with this connection. */
function relay(session: SessionState, head: Header, payload: Uint8Array, responseBytes = 0): void {
  session.forwardedBytes = payload.length + responseBytes;
  session.waitFor<ForwardedResponse>(
    (done) => session.clusterClient.relay?.forward(head, payload, done),
    (response) => respondWithForwarded(session, head, response, defaultErrorTexts),
  );
}

function respondWithForwarded(
  session: SessionState,
  head: Header,
  response: ForwardedResponse,
  texts: typeof defaultErrorTexts,
): void {
  session.forwardedBytes = 0;
  if (typeof response === 'number') session.output.respondError(head, response, texts[response]);
  else if ('code' in response) session.output.respondError(head, response.code, response.text);
  else session.output.respond({ ...head, handle: response.handle }, response.payload);
}

/** Responds with the text, or with an error if `response` is a number, which is an error code. */
function respondWithText(session: SessionState, head: Header, response: string | number): void {
  if (typeof response === 'number') session.output.respondError(head, response);
  else session.output.respond(head, new TextEncoder().encode(response));
}

/** Executes the frames of a BATCH without interleaving other clients, and responds with one frame. */
function batch(session: SessionState, head: Header): void {
  const { input, output } = session;
  const { bytes, view } = input;
  const frames = framesOfBatch(session, head);
  if (frames === null) return;
  output.batch(head, () => {
    for (const frame of frames) {
      [input.bytes, input.view, input.start] = [bytes, view, frame.payloadAt];
      executeV2(session, frame.head);
    }
  });
}

/** Returns the frames of a valid BATCH. Otherwise sends an error response and returns null. */
function framesOfBatch({ input, output }: SessionState, head: Header) {
  const frames = splitBatch(input.view, input.start, input.start + head.size);
  const isAllowed = ({ command, handle }: Header) => {
    if (head.handle.key === 0) return handlers[command]?.isUnbatchable !== true;
    // A batch whose header names a region may be forwarded to that region's node, so it must access no
    // other region.
    const isSameRegion = handle.node === head.handle.node && handle.key === head.handle.key;
    return isSameRegion && (command === commands.READ || isMutation(command));
  };
  if (frames?.every((frame) => isAllowed(frame.head))) return frames;
  const text =
    head.handle.key === 0
      ? 'a batch must consist of complete frames of non-blocking commands'
      : 'a batch with a handle must consist of complete READ, WRITE, CAS and ADD frames for that region';
  output.respondError(head, memoryErrors.INVALID, text);
  return null;
}

const sizeText = (size: number) => `the payload must have ${size} bytes`;
