import { errorMeanings, MusterError, toMusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { isoTime } from '../../lib/wall-time.ts';
import type { ErrorEnvelope, PaginationView, SuccessEnvelope } from './api/envelope.ts';
import type { ShowError } from './app-types.ts';
import { type BodyDeadline, UnknownMediaType } from './read-body.ts';
import type { HttpRequest, Reply } from './request.ts';

/** What of a request its answer shows. */
interface Answered {
  readonly id: string;
  readonly app: { readonly clock: Clock };
}

/** What an answer is wrapped in. */
export function success<Data>({ id, app }: Answered, data: Data): SuccessEnvelope<Data> {
  return { status: 'success', timestamp: timestampOf(app.clock), data, request_id: id };
}

/** The same for an error. */
export function failure(clock: Clock, requestId: string, error: MusterError): ErrorEnvelope {
  return {
    status: 'error',
    timestamp: timestampOf(clock),
    error_code: error.code,
    message: error.message,
    details: error.details ?? null,
    suggestion: error.suggestion ?? null,
    request_id: requestId,
  };
}

/** Which page of a list: `page` counts from 1. */
export interface PageWanted {
  readonly page: number;
  readonly page_size: number;
}

export function successPage<Item>(
  request: Answered,
  { page, page_size }: PageWanted,
  { items, total }: { readonly items: readonly Item[]; readonly total: number },
): SuccessEnvelope<readonly Item[]> {
  const pages = Math.ceil(total / page_size);
  const pagination: PaginationView = {
    page,
    page_size,
    total_items: total,
    total_pages: pages,
    has_next: page < pages,
    has_previous: page > 1,
  };
  return { ...success(request, items), pagination };
}

function timestampOf(clock: Clock): string {
  return isoTime(clock.wallNow());
}

/** A client that was refused for now should try again after this, unless the error says otherwise. */
const retryAfterSeconds = 5;

/** A refusal that ends at a known time. */
export class RetryLater extends MusterError {
  readonly retryAfterSeconds: number;

  constructor(message: string, details: string, seconds: number) {
    super('RESOURCE_EXHAUSTED', message, {
      details,
      suggestion: `try again in ${seconds} seconds`,
    });
    this.retryAfterSeconds = seconds;
  }
}

export type ErrorHandler = (error: unknown, request: HttpRequest, reply: Reply) => void;

/** The one place where an error becomes an answer. */
export function createErrorHandler(log: Log, bodies: BodyDeadline): ErrorHandler {
  return (error, request, reply) => {
    const ours = toMusterError(error);
    if (ours.code === 'INTERNAL') {
      const { method, url } = request.raw;
      const fields = { method, url: url?.split('?')[0], requestId: request.id };
      const stack = error instanceof Error ? error.stack : error;
      log.error('a request failed unexpectedly', { ...fields, error: String(stack) });
    }
    if (reply.raw.headersSent) {
      // Too late to say what happened: a cut connection at least shows that it is not whole.
      reply.raw.destroy();
      return;
    }
    bodies.discard(request.raw);
    // The answer that the route had in mind may have been of another kind.
    reply.removeHeader('content-length').removeHeader('content-type');
    const isUnknownMedia = ours instanceof UnknownMediaType;
    reply.code(isUnknownMedia ? 415 : errorMeanings[ours.code].httpStatus).headers(hintsOf(ours));
    (request.route?.showError ?? showEnvelope)(reply, ours, request);
  };
}

/** Headers that tell programs what to do about an error. */
function hintsOf(error: MusterError): Record<string, string | number> {
  if (error instanceof RetryLater) return { 'retry-after': error.retryAfterSeconds };
  switch (error.code) {
    case 'RESOURCE_EXHAUSTED':
    case 'UNAVAILABLE':
      return { 'retry-after': retryAfterSeconds };
    case 'UNAUTHENTICATED':
      return { 'www-authenticate': 'Bearer realm="muster"' };
    default:
      return {};
  }
}

export const showEnvelope: ShowError = (reply, error, { id, app }) =>
  void reply.send(failure(app.clock, id, error));
