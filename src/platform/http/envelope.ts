/** The JSON envelopes that wrap successful, paginated and failed API responses. */
import { MusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { isoTime } from '../../lib/wall-time.ts';
import type { CursorPage } from './api/endpoint.ts';
import type { ErrorEnvelope, PaginationView, SuccessEnvelope } from './api/envelope.ts';

/** The parts of a request that its response envelope needs. */
interface EnvelopeRequest {
  readonly id: string;
  readonly server: { readonly clock: Clock };
}

/** Wraps response data in the success envelope. */
export function success<Data>({ id, server }: EnvelopeRequest, data: Data): SuccessEnvelope<Data> {
  return { status: 'success', timestamp: timestampOf(server.clock), data, request_id: id };
}

/** Wraps an error in the error envelope. */
export function failure(clock: Clock, requestId: string, error: MusterError): ErrorEnvelope {
  return {
    status: 'error',
    timestamp: timestampOf(clock),
    error_code: error.code,
    ...(error.reason && { reason_code: error.reason.code }),
    ...(error.reason?.field !== undefined && { field: error.reason.field }),
    ...(error.reason?.range && { range: error.reason.range }),
    ...(error.reason?.approvals && { approvals: error.reason.approvals }),
    ...(error.reason?.choices && { choices: error.reason.choices }),
    message: error.message,
    details: error.details ?? null,
    suggestion: error.suggestion ?? null,
    request_id: requestId,
  };
}

/** Selects one page of a list. `page` starts at 1. */
export interface PageSelection {
  readonly page: number;
  readonly page_size: number;
}

export function successPage<Item>(
  request: EnvelopeRequest,
  { page, page_size }: PageSelection,
  { items, total, hasNext = false }: CursorPage<Item>,
): SuccessEnvelope<readonly Item[]> {
  const pagination: PaginationView = {
    page,
    page_size,
    ...(total !== undefined && { total_items: total, total_pages: Math.ceil(total / page_size) }),
    has_next: total === undefined ? hasNext : page * page_size < total,
    has_previous: page > 1,
  };
  return { ...success(request, items), pagination };
}

function timestampOf(clock: Clock): string {
  return isoTime(clock.wallNow());
}

/** A RESOURCE_EXHAUSTED error with a known delay, which is sent as the Retry-After header. */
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

/** The error for a request that has waited for a leader in vain. Clients do not retry it. */
export class HoldExpired extends MusterError {
  constructor({ code, message, details, suggestion }: MusterError) {
    super(code, message, { details, suggestion });
  }
}
