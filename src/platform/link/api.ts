import { LendingState } from '../../cluster/lending/model/rules.ts';
import { GatewayReport } from '../../gateway/model/access-log.ts';
import { type ErrorCode, errorMeanings, MusterError, toMusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import { Count, type Static, Type } from '../../lib/schema.ts';
import { dropInvalidEntries, matches } from '../../lib/validate.ts';
import { MemoryAccess } from '../../memory/api.ts';
import { KeptFiles } from '../../tasks/model/outcome.ts';
import type { DataOf, LinkMessage, MessageType, OutgoingMessage } from './model/messages.ts';

/** How long the other end may take to answer. */
const answerMsMax = 10_000;

/** What one end of a link asks the other, by the message that asks, and what its `ack` gives. */
const questions = {
  /** Of a node: to be lent in another way. */
  lending_asked: LendingState,
  /** Of a node: which files it keeps of an ended attempt. */
  kept_asked: KeptFiles,
  /** Of a node: to delete a volume. */
  volume_deleted: Type.Object({}),
  cache_deleted: Type.Object({}),
  /** Of a controller: to certify the key of the node anew. */
  renew: Type.Object({ certificate_pem: Type.String() }),
  /** Of a controller: to certify a key for the names of a service. */
  certify_service: Type.Object({ certificate_pem: Type.String() }),
  /** Of a controller: the secrets of an attempt that the node is to start, by name, in base64. */
  secrets_asked: Type.Object({ values: Type.Record(Type.String(), Type.String()) }),
  /** Of a node: what it has by the name of an image; null: nothing. */
  image_asked: Type.Object({
    digest: Type.Union([Type.String({ pattern: '^sha256:[0-9a-f]{64}$' }), Type.Null()]),
    size_bytes: Count,
  }),
  /** Of a node: to let somebody use its memory. */
  memory_asked: Type.Object({
    port: Type.Integer({ minimum: 1, maximum: 65_535 }),
    /** For AUTH, within a minute. */
    ticket: Type.String({ maxLength: 256 }),
    lent_bytes: Count,
    used_bytes: Count,
    /** What it has of the region that was named; absent: its version knows none that are on two machines. */
    holding: Type.Optional(Type.Enum(['primary', 'backup', 'none'])),
  }),
  /** Of a controller: who answers for a region that is on two machines. */
  replica_asked: Type.Object({
    record: Type.Union([
      Type.Object({
        epoch: Count,
        primary: Type.String(),
        backup: Type.Union([Type.String(), Type.Null()]),
        owner: Type.String(),
      }),
      Type.Null(),
    ]),
  }),
  /** Of a controller: the way to another machine with room for a region. */
  backup_asked: MemoryAccess,
  /** Of a controller: the way to a region for an attempt. */
  region_asked: MemoryAccess,
  /** Of a node: which regions it has. */
  regions_asked: Type.Object({
    lent_bytes: Count,
    used_bytes: Count,
    regions: Type.Array(
      Type.Object({
        handle: Type.String({ pattern: '^[0-9a-f]{16}$' }),
        owner: Type.Union([Type.String({ maxLength: 256 }), Type.Null()]),
        label: Type.String({ maxLength: 64 }),
        size_bytes: Count,
        lease: Type.Enum(['connection', 'time', 'until_freed']),
        seconds: Count,
        /** Absent: its version knows no such regions. */
        is_persistent: Type.Optional(Type.Boolean()),
        replicas: Type.Optional(Count),
        replicas_now: Type.Optional(Count),
        is_backup: Type.Optional(Type.Boolean()),
      }),
      { maxItems: limits.memoryRegionsListedMax },
    ),
  }),
  /** Of a node: what was asked of services through it. */
  gateway_asked: GatewayReport,
  /** Of a controller: who shows this key, or which node that is. */
  caller_asked: Type.Object({ name: Type.String() }),
  /** Of a controller: where to go with a handle, or for so much memory. */
  room_asked: Type.Object({ place: Type.String() }),
} as const;

export type Question = keyof typeof questions;

/** Responses that are listings for display, and are therefore still useful when an entry is missing. */
const listings: ReadonlySet<Question> = new Set(['gateway_asked', 'regions_asked', 'kept_asked']);

/** Describes the invalid entries that were dropped from a listing. */
export interface DroppedEntries {
  /** Id of the node that sent the listing. */
  readonly node: string;
  readonly request: Question;
  readonly count: number;
  /** JSON Pointer of the first invalid value. */
  readonly first: string;
}

export type AnswerTo<Kind extends Question> = Static<(typeof questions)[Kind]>;

/**
 * What an end of a link does with each message. What it gives for a question is the answer, and what it
 * throws the refusal.
 * @template From who is at the other end
 */
export type LinkHandlers<From> = {
  readonly [Kind in MessageType]?: (
    data: DataOf<Kind>,
    from: From,
  ) => Kind extends Question ? Promise<AnswerTo<Kind>> : void;
};

/** Is it answered, perhaps much later? */
export function isQuestion(kind: MessageType): kind is Question {
  return Object.hasOwn(questions, kind);
}

/** Hands a message to its handler. False: there is none. */
export function handle<From>(
  handlers: LinkHandlers<From>,
  { message_type: kind, message_id: id, data }: LinkMessage,
  from: From,
  reply: (draft: OutgoingMessage) => void,
): boolean {
  // Each kind has the handler of its own data.
  const handler = handlers[kind] as ((data: unknown, from: From) => unknown) | undefined;
  if (handler === undefined) return false;
  const given = handler(data, from);
  if (isQuestion(kind)) void answerTo(id, Promise.resolve(given)).then(reply);
  return true;
}

/** Never rejects. */
async function answerTo(id: string, given: Promise<unknown>): Promise<OutgoingMessage> {
  const about = { original_message_id: id };
  try {
    return { message_type: 'ack', reply_to: id, data: { ...about, result: await given } };
  } catch (error) {
    const { code, message, details: detail, suggestion: hint } = toMusterError(error);
    const more = { ...(detail !== undefined && { detail }), ...(hint !== undefined && { hint }) };
    return { message_type: 'error', reply_to: id, data: { ...about, code, message, ...more } };
  }
}

interface Waiting {
  readonly peerId: string;
  resolve(answer: unknown): void;
  reject(error: MusterError): void;
}

/** The questions of one end that wait for their answers. */
export class Questions {
  readonly #after: (delayMs: number, run: () => void) => () => void;
  readonly #boot: string;
  readonly #waiting = new Map<string, Waiting>();
  readonly #onDropped: (dropped: DroppedEntries) => void;
  #count = 0;

  /**
   * @param after as `Clock.after`
   * @param boot tells the questions of this start of the daemon from those of earlier ones
   * @param onDropped called when invalid entries are dropped from a listing
   */
  constructor(
    after: (delayMs: number, run: () => void) => () => void,
    boot: string,
    onDropped: (dropped: DroppedEntries) => void = () => {},
  ) {
    this.#onDropped = onDropped;
    this.#after = after;
    this.#boot = boot;
  }

  /**
   * Rejects as the other end says, and with UNAVAILABLE when it says nothing or does not know the question.
   * @param send puts the question on the link; throws when there is none
   */
  async ask<Kind extends Question>(
    peerId: string,
    kind: Kind,
    data: DataOf<Kind>,
    send: (draft: OutgoingMessage) => void,
  ): Promise<AnswerTo<Kind>> {
    this.#count += 1;
    const id = `ask-${this.#boot}-${this.#count}`;
    const { promise, resolve, reject } = Promise.withResolvers<unknown>();
    const cancel = this.#after(answerMsMax, () => reject(noAnswer()));
    this.#waiting.set(id, { peerId, resolve, reject });
    try {
      // Kind and data belong together.
      send({ message_type: kind, message_id: id, data } as OutgoingMessage);
      const response = await promise;
      const answer = listings.has(kind) ? this.#validEntries(peerId, kind, response) : response;
      const schema: (typeof questions)[Question] = questions[kind];
      if (!matches(schema, answer)) throw noAnswer();
      // It has just been compared with the schema of the kind.
      return answer as AnswerTo<Kind>;
    } finally {
      cancel();
      this.#waiting.delete(id);
    }
  }

  #validEntries(node: string, request: Question, response: unknown): unknown {
    const { value, dropped } = dropInvalidEntries(questions[request], response);
    // The pointer can contain a key of any length that the peer chose.
    const first = dropped[0]?.slice(0, 256);
    if (first !== undefined) this.#onDropped({ node, request, count: dropped.length, first });
    return value;
  }

  /** Takes the message when it answers a question that this peer was asked; false: it does not. */
  take(peerId: string, message: LinkMessage): boolean {
    if (message.message_type !== 'ack' && message.message_type !== 'error') return false;
    const waiting = this.#waiting.get(message.data.original_message_id ?? '');
    if (waiting?.peerId !== peerId) return false;
    if (message.message_type === 'ack') waiting.resolve(message.data.result);
    else waiting.reject(refusalOf(message.data));
    return true;
  }

  /** The link to this peer is closed: it answers no more. */
  closed(peerId: string): void {
    for (const waiting of this.#waiting.values()) {
      if (waiting.peerId === peerId) waiting.reject(noAnswer());
    }
  }
}

function refusalOf({ code, message, detail, hint }: DataOf<'error'>): MusterError {
  // Codes of the link itself, such as UNKNOWN_TYPE, come from who knows no such question.
  if (!isErrorCode(code)) return noAnswer();
  return new MusterError(code, message, { details: detail, suggestion: hint });
}

function isErrorCode(code: string): code is ErrorCode {
  return Object.hasOwn(errorMeanings, code);
}

function noAnswer(): MusterError {
  return new MusterError('UNAVAILABLE', 'the other machine did not answer', {
    suggestion: 'does it run this version of Muster? look again in a few seconds',
  });
}
