/** Body parsers for Fastify, and the limits on the time and memory that request bodies may take. */

import { isUtf8 } from 'node:buffer';
import type { IncomingMessage } from 'node:http';
import type { FastifyRequest } from 'fastify';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { addressGroup } from '../../lib/fair-share.ts';
import { isTooDeep } from '../../lib/json-depth.ts';
import { requireStillAuthorised } from './api/caller.ts';
import type { App } from './app-types.ts';

/** Makes the routes of a scope accept JSON bodies. */
export function acceptJson(scope: App): void {
  scope.addContentTypeParser(
    'application/json',
    { parseAs: 'buffer' },
    // Many clients send this content type with every request, also without a body.
    async (_request: FastifyRequest, body: Buffer) =>
      body.length === 0 ? undefined : parseJson(body),
  );
}

/** Makes the routes of a scope accept HTML forms. If a field is repeated, the last value is used. */
export function acceptForms(scope: App): void {
  scope.addContentTypeParser(
    'application/x-www-form-urlencoded',
    { parseAs: 'string' },
    // The result has no prototype, so no field name is special.
    async (_request: FastifyRequest, text: string) =>
      Object.assign({ __proto__: null }, Object.fromEntries(new URLSearchParams(text))),
  );
}

/** If a body takes longer than this to arrive, the caller's permissions are checked again. */
const slowBodyMs = 100;

/** Applies the app's `BodyDeadline` to every body that Fastify buffers. */
export function limitBodies(app: App): void {
  app.addHook('preParsing', ({ raw, caller, routeOptions }, _reply, _payload, done) => {
    const { bodyLimit, config } = routeOptions;
    if (!config.streams && hasBody(raw)) {
      const bytes = Math.min(Number(raw.headers['content-length'] ?? bodyLimit), bodyLimit);
      app.bodies.watchBuffered(raw, caller.principal?.actor ?? addressGroup(caller.source), bytes);
    }
    done();
  });
  app.addHook('preValidation', (request, _reply, done) => {
    if (app.bodies.done(request.raw) > slowBodyMs) requireStillAuthorised(request.caller);
    if (request.routeOptions.config.isBodyOptional) request.body ??= {};
    done();
  });
}

function hasBody({ method, headers }: IncomingMessage): boolean {
  if (method === 'GET' || method === 'HEAD') return false;
  const { 'content-length': length = '0', 'transfer-encoding': encoding } = headers;
  return length !== '0' || encoding !== undefined || headers['content-type'] !== undefined;
}

/** An escaped UTF-16 surrogate. JavaScript accepts an unpaired one, but many JSON parsers do not. */
const escapedSurrogate = /\\u[dD][89a-fA-F]/;

function rejectLoneSurrogates(_name: string, value: unknown): unknown {
  if (typeof value !== 'string' || value.isWellFormed()) return value;
  throw new MusterError(
    'INVALID_ARGUMENT',
    'a string in the request body contains an unpaired UTF-16 surrogate',
    {
      details: JSON.stringify(value.toWellFormed().slice(0, 100)),
      suggestion: 'do not truncate strings in the middle of a character',
    },
  );
}

/** Throws INVALID_ARGUMENT. */
function parseJson(body: Buffer): unknown {
  // Decoding would replace the invalid bytes, and so alter a value such as a secret.
  if (!isUtf8(body)) {
    throw new MusterError('INVALID_ARGUMENT', 'the body is not valid UTF-8', {
      suggestion: 'convert text to UTF-8, and encode binary data, for example with base64',
    });
  }
  const text = body.toString();
  if (isTooDeep(text)) {
    throw new MusterError('INVALID_ARGUMENT', 'the body is nested too deeply', {
      suggestion: 'see the request schemas at /docs/api/',
    });
  }
  try {
    return escapedSurrogate.test(text) ? JSON.parse(text, rejectLoneSurrogates) : JSON.parse(text);
  } catch (error) {
    if (error instanceof MusterError) throw error;
    throw new MusterError('INVALID_ARGUMENT', 'the body is not valid JSON', {
      details: toMusterError(error).details ?? '',
      suggestion: 'check quotes, commas and brackets',
    });
  }
}
