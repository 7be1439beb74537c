/** Converts errors from handlers, hooks and Fastify itself into HTTP responses. */
import type { FastifyReply, FastifyRequest } from 'fastify';
import { errorMeanings, MusterError, toMusterError } from '../../lib/errors.ts';
import { failure, HoldExpired, RetryLater } from './envelope.ts';
import { shouldRetryHeader } from './model/failover.ts';

/** Sends the body of an error response. The status and the headers are already set. */
export type ErrorSender = (
  reply: FastifyReply,
  error: MusterError,
  request: FastifyRequest,
) => void;

const sendEnvelope: ErrorSender = (reply, error, { id, server }) =>
  void reply.send(failure(server.clock, id, error));

/** Returns a Fastify error handler. By default it sends the JSON error envelope. */
export function errorHandler(sendError: ErrorSender = sendEnvelope) {
  return (thrown: unknown, request: FastifyRequest, reply: FastifyReply): void => {
    const code = thrown instanceof Error && 'code' in thrown ? String(thrown.code) : '';
    // The client disconnected before the first byte of a streamed response.
    if (code === 'ERR_STREAM_PREMATURE_CLOSE' && reply.raw.destroyed) return;
    const error = fromFastify(code, request) ?? toMusterError(thrown);
    if (error.code === 'INTERNAL') {
      request.server.daemonLog.error('a request failed unexpectedly', {
        method: request.method,
        url: request.url.split('?')[0],
        requestId: request.id,
        error: String(thrown instanceof Error ? thrown.stack : thrown),
      });
    }
    if (reply.raw.headersSent) {
      // Closing the connection is the only way left to show that the response is incomplete.
      reply.raw.destroy();
      return;
    }
    // After a body error Fastify closes the connection, and a client that is still sending would then
    // miss the response. The rest of the body is discarded instead.
    reply.removeHeader('connection');
    request.server.bodies.discard(request.raw);
    const status = code === unsupportedMediaType ? 415 : errorMeanings[error.code].httpStatus;
    const mayBeFailover = error.code === 'UNAVAILABLE' && !(error instanceof HoldExpired);
    if (mayBeFailover && request.server.controllerAddresses().length > 1)
      reply.header(shouldRetryHeader, 'true');
    sendError(reply.code(status).headers(headersFor(error)), error, request);
  };
}

const unsupportedMediaType = 'FST_ERR_CTP_INVALID_MEDIA_TYPE';

/** Translates the errors with which Fastify rejects a request. Returns undefined for other codes. */
function fromFastify(code: string, request: FastifyRequest): MusterError | undefined {
  switch (code) {
    case unsupportedMediaType:
    case 'FST_ERR_ROUTE_MISSING_CONTENT_TYPE':
      return new MusterError('INVALID_ARGUMENT', 'unsupported content type', {
        suggestion: 'send JSON with the header content-type: application/json',
      });
    case 'FST_ERR_CTP_BODY_TOO_LARGE':
      return new MusterError('PAYLOAD_TOO_LARGE', 'the request body is too large', {
        details: `at most ${request.routeOptions.bodyLimit} bytes are allowed`,
        suggestion: 'send less data per request; upload files with PUT /api/v1/blobs/{sha256}',
      });
    case 'FST_ERR_CTP_INVALID_CONTENT_LENGTH':
      return new MusterError('INVALID_ARGUMENT', 'the body length does not match content-length');
    case 'FST_ERR_BAD_URL':
      return new MusterError('INVALID_ARGUMENT', 'the path of the URL is not valid', {
        suggestion: 'percent-encode special characters',
      });
    case 'FST_ERR_MAX_PARAM_LENGTH':
      return new MusterError('INVALID_ARGUMENT', 'a part of the URL is too long');
    default:
      return undefined;
  }
}

const defaultRetryAfterSeconds = 5;

function headersFor(error: MusterError): Record<string, string | number> {
  if (error instanceof RetryLater) return { 'retry-after': error.retryAfterSeconds };
  switch (error.code) {
    case 'RESOURCE_EXHAUSTED':
    case 'UNAVAILABLE':
      return { 'retry-after': defaultRetryAfterSeconds };
    case 'UNAUTHENTICATED':
      return { 'www-authenticate': 'Bearer realm="muster"' };
    default:
      return {};
  }
}
