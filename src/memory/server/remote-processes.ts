import { setTimeout as delay } from 'node:timers/promises';
import { connect } from '../../client/connect.ts';
import type { FollowedEvent } from '../../client/follow.ts';
import { MemoryRefusal } from '../../client/memory-client.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import { type ErrorCode, toMusterError } from '../../lib/errors.ts';
import type { TaskView } from '../../tasks/api/tasks.ts';
import {
  commands,
  decodeSpawn,
  encodeGpu,
  encodeOutput,
  encodeProcessState,
  type Handle,
  memoryErrors,
  processStates,
} from '../model/frames.ts';
import type { GuideAnswer } from '../model/session-state.ts';

/** Of people who start processes over one node, at the same time. */
const clientsMax = 64;
/** Outputs that are read on, over all of them. */
const readersMax = 256;
const waitMsMax = 60_000;
/** Who reads faster than a program writes hears so after this time. */
const quietMs = 100;
/** The same when there is something to answer already. */
const soonMs = 5;

type Stream = 'stdout' | 'stderr';

/**
 * What a node is asked over the port of its memory, and others have to answer, as docs/guides/remote-memory.md says.
 * Processes are tasks like any others: the handle is the beginning of the id of the task, so that nothing has
 * to be remembered.
 */
export class RemoteProcesses {
  /** `https://127.0.0.1:7443` of the node here. */
  server = '';
  readonly #clients = new Map<string, Promise<MusterClient>>();
  readonly #readers = new Map<string, OutputReader>();

  /** Resolves with a code of `memoryErrors` when it was refused. Never rejects. */
  async answer(
    apiKey: string,
    command: number,
    handle: Handle,
    payload: Uint8Array,
  ): Promise<GuideAnswer> {
    try {
      const client = await this.#client(apiKey);
      if (command <= commands.STAT) return await client.memory.pass(command, handle, payload);
      if (command === commands.SPAWN) return await spawn(client, payload);
      if (command === commands.GPU_COUNT || command === commands.GPU_INFO)
        return await tellGpu(client, handle, payload);
      return { handle, payload: await this.#about(client, apiKey, command, handle, payload) };
    } catch (error) {
      if (error instanceof MemoryRefusal) return { code: error.number, text: error.message };
      return codes[toMusterError(error).code] ?? memoryErrors.TIMEOUT;
    }
  }

  async #about(
    client: MusterClient,
    apiKey: string,
    command: number,
    handle: Handle,
    payload: Uint8Array,
  ): Promise<Uint8Array> {
    const id = taskPrefix(handle);
    const view = new DataView(payload.buffer, payload.byteOffset, payload.length);
    switch (command) {
      case commands.PROC_STATUS:
        return stateOf(await client.request('GET /tasks/:id', { id }));
      case commands.PROC_KILL:
        await client.request('POST /tasks/:id/cancel', { id });
        return new Uint8Array(0);
      case commands.PROC_WAIT:
        return stateOf(await client.waitTask(id, Math.min(view.getUint32(0), waitMsMax)));
      default: {
        const stream = command === commands.PROC_STDOUT ? 'stdout' : 'stderr';
        const reader = this.#reader(client, `${apiKey} ${id} ${stream}`, id, stream);
        return await reader.read(Number(view.getBigUint64(0)), view.getUint32(8));
      }
    }
  }

  async #client(apiKey: string): Promise<MusterClient> {
    const known = this.#clients.get(apiKey);
    if (known) return await known;
    const client = connect({ server: this.server, apiKey });
    this.#clients.set(apiKey, client);
    // The next request tries again.
    client.catch(() => this.#clients.delete(apiKey));
    const [oldest] = this.#clients;
    if (this.#clients.size > clientsMax && oldest !== undefined) {
      this.#clients.delete(oldest[0]);
      void oldest[1].then((it) => it.close());
    }
    return await client;
  }

  #reader(client: MusterClient, name: string, id: string, stream: Stream): OutputReader {
    const reader = this.#readers.get(name) ?? new OutputReader(client, id, stream);
    // In the order of use.
    this.#readers.delete(name);
    this.#readers.set(name, reader);
    const [oldest] = this.#readers;
    if (this.#readers.size > readersMax && oldest !== undefined) {
      this.#readers.delete(oldest[0]);
      oldest[1].close();
    }
    return reader;
  }
}

async function spawn(client: MusterClient, payload: Uint8Array): Promise<GuideAnswer> {
  const wanted = decodeSpawn(payload);
  if (wanted === null) return memoryErrors.INVALID;
  const { command, memoryMb, cpuCores, gpuCount, timeoutSeconds } = wanted;
  const task = await client.submitTask({
    command: [...command],
    resources: {
      ...(memoryMb > 0 && { memory_bytes: memoryMb * 2 ** 20 }),
      ...(cpuCores > 0 && { cpus: cpuCores }),
      ...(gpuCount > 0 && { gpus: gpuCount }),
    },
    // Whoever starts a process waits for its end, and not for that of another one.
    max_retries: 0,
    ...(timeoutSeconds > 0 && { timeout_ms: timeoutSeconds * 1000 }),
  });
  return { handle: handleOfTask(task.id), payload: new TextEncoder().encode(task.id) };
}

/** Of all machines: a process may start on any. Without an index, how many there are. */
async function tellGpu(
  client: MusterClient,
  handle: Handle,
  payload: Uint8Array,
): Promise<GuideAnswer> {
  const gpus = (await client.all('GET /gpus')).filter(({ state = 'ok' }) => state === 'ok');
  const answer = new DataView(new ArrayBuffer(4));
  answer.setUint32(0, gpus.length);
  if (payload.length === 0) return { handle, payload: new Uint8Array(answer.buffer) };
  const index = new DataView(payload.buffer, payload.byteOffset).getUint32(0);
  const gpu = gpus[index];
  if (gpu === undefined) return memoryErrors.NOTFOUND;
  const { memory_total_bytes: totalBytes = 0, memory_used_bytes: usedBytes = 0 } = gpu;
  const { compute_capability: capability = '0', utilization = 0, temperature = 0 } = gpu;
  const facts = {
    index,
    name: gpu.model,
    totalBytes,
    utilization,
    temperature,
    freeBytes: gpu.memory_free_bytes ?? totalBytes - usedBytes,
    capability: Math.round(10 * Number.parseFloat(capability)) || 0,
  };
  return { handle, payload: encodeGpu(facts) };
}

/** The digits of ids, which have no i, l, o and u: five bits each. */
const digits = '0123456789abcdefghjkmnpqrstvwxyz';
const prefixLength = 12;

/** Sixty bits of the id. Those of tasks that are submitted under a key are as good as random. */
function handleOfTask(id: string): Handle {
  let bits = 0n;
  for (const digit of id.slice(0, prefixLength)) bits = bits * 32n + BigInt(digits.indexOf(digit));
  return { node: Number(bits >> 48n), key: Number(bits & 0xffff_ffff_ffffn) };
}

function taskPrefix({ node, key }: Handle): string {
  let bits = (BigInt(node) << 48n) | BigInt(key);
  let text = '';
  for (let count = 0; count < prefixLength; count++) {
    text = digits.charAt(Number(bits & 31n)) + text;
    bits >>= 5n;
  }
  return text;
}

function stateOf({ state, exit_code: exitCode }: TaskView): Uint8Array {
  return encodeProcessState(states[state] ?? processStates.pending, exitCode);
}

const states: Readonly<Partial<Record<TaskView['state'], number>>> = {
  running: processStates.running,
  completed: processStates.completed,
  failed: processStates.failed,
  cancelled: processStates.killed,
  timeout: processStates.timeout,
};

const codes: Readonly<Partial<Record<ErrorCode, number>>> = {
  INVALID_ARGUMENT: memoryErrors.INVALID,
  PAYLOAD_TOO_LARGE: memoryErrors.INVALID,
  UNSATISFIABLE: memoryErrors.NOMEM,
  UNAUTHENTICATED: memoryErrors.DENIED,
  PERMISSION_DENIED: memoryErrors.DENIED,
  NOT_FOUND: memoryErrors.NOTFOUND,
  RESOURCE_EXHAUSTED: memoryErrors.QUOTA,
};

/** One output of a task, read on where the last request has stopped. */
class OutputReader {
  readonly #client: MusterClient;
  readonly #id: string;
  readonly #stream: Stream;
  #events: AsyncGenerator<FollowedEvent> | null = null;
  #next: Promise<IteratorResult<FollowedEvent, unknown>> | null = null;
  /** Where `#bytes` begins. */
  #offset = 0;
  #bytes: Uint8Array = new Uint8Array(0);
  /** One request after the other. */
  #turn: Promise<unknown> = Promise.resolve();

  constructor(client: MusterClient, id: string, stream: Stream) {
    this.#client = client;
    this.#id = id;
    this.#stream = stream;
  }

  /** As PROC_STDOUT answers it: fewer bytes, or none, when there are no more now. */
  read(offset: number, length: number): Promise<Uint8Array> {
    const done = this.#turn.then(() => this.#read(offset, length));
    this.#turn = done.catch(() => this.close());
    return done;
  }

  close(): void {
    // What it still waits for is nobody's business.
    this.#next?.catch(() => {});
    void this.#events?.return(undefined).catch(() => {});
    this.#events = null;
    this.#next = null;
  }

  async #read(offset: number, length: number): Promise<Uint8Array> {
    if (offset < this.#offset || this.#events === null) this.#begin();
    const found: Uint8Array[] = [];
    let end = offset;
    while (end < offset + length) {
      const start = end - this.#offset;
      const piece = this.#bytes.subarray(start, start + offset + length - end);
      if (piece.length > 0) found.push(piece);
      end += piece.length;
      if (piece.length > 0) continue;
      const isMore = await this.#more(found.length > 0 ? soonMs : quietMs);
      if (isMore === true) continue;
      if (found.length === 0) return encodeOutput(isMore === null, new Uint8Array(0));
      break;
    }
    return encodeOutput(true, Buffer.concat(found));
  }

  #begin(): void {
    this.close();
    this.#events = this.#client.followLog(this.#id, { stream: this.#stream });
    this.#offset = 0;
    this.#bytes = new Uint8Array(0);
  }

  /** Null: there is nothing new for now; false: nothing will come. */
  async #more(timeoutMs: number): Promise<boolean | null> {
    this.#next ??= this.#events?.next() ?? null;
    const event = await Promise.race([this.#next, delay(timeoutMs, null)]);
    if (event === null) return null;
    if (event.done) return false;
    // What comes next is on its way while this is.
    this.#next = this.#events?.next() ?? null;
    this.#next?.catch(() => {});
    if (event.value.type !== 'log') return true;
    // Of another attempt, which begins anew.
    const { offset, bytes } = event.value;
    if (offset < this.#offset + this.#bytes.length) this.#offset = offset;
    else this.#offset += this.#bytes.length;
    this.#bytes = bytes;
    return true;
  }
}
