/** Helpers that build route schemas: metadata, responses and common parameters. */

import { taskLimits } from '../../domain/tasks/limits.ts';
import { Time, type TSchema, Type } from '../../lib/schema.ts';
import { roleRequirements as needsTexts, type RoleRequirement, refTo } from './api/endpoint.ts';
import { ErrorResponse, Pagination } from './api/envelope.ts';

/** The content type of arbitrary binary data. */
export const octetStreamType = 'application/octet-stream';

/** Returns a route's OpenAPI metadata and its required role, which the app enforces. */
export function routeMetadata(tag: string, summary: string, needs: RoleRequirement, details = '') {
  const description = [needsTexts[needs], details].filter((text) => text !== '').join(' ');
  return { tags: [tag], summary, description, needs, ...(needs === 'public' && { security: [] }) };
}

const done = { description: 'Successful response' };
const error = { description: 'Error response', ...refTo(ErrorResponse) };

/** Returns the response schemas of a JSON route: the data in its envelope, or an error. */
export function jsonResponses(status: 200 | 201, data: TSchema) {
  const envelope = {
    status: Type.Literal('success'),
    timestamp: Time,
    data,
    request_id: Type.String(),
  };
  return { [status]: Type.Object(envelope, done), '4xx': error, '5xx': error };
}

/** Returns the response schemas of a paginated list. */
export function pagedResponses(item: TSchema) {
  const envelope = {
    status: Type.Literal('success'),
    timestamp: Time,
    data: Type.Array(item),
    request_id: Type.String(),
    pagination: refTo(Pagination),
  };
  return { 200: Type.Object(envelope, done), '4xx': error, '5xx': error };
}

/** Returns the response schemas of a route that does not return JSON. */
export function contentResponses(description: string, ...contentTypes: readonly string[]) {
  const bytes = { schema: { type: 'string', format: 'binary' } };
  const content = Object.fromEntries(contentTypes.map((type) => [type, bytes]));
  return { 200: { description, content }, '4xx': error, '5xx': error };
}

/** The response schemas of a WebSocket route. */
export const switchesProtocols = {
  101: { description: 'Switching to the WebSocket protocol', type: 'null' },
  '4xx': error,
  '5xx': error,
};

/** The body schema of an upload: binary data, which is not validated. */
export const uploadBody = {
  content: { 'application/octet-stream': { schema: { type: 'string', format: 'binary' } } },
};

export const pageFields = {
  page: Type.Integer({ minimum: 1, maximum: 1_000_000, default: 1 }),
  page_size: Type.Integer({
    minimum: 1,
    maximum: taskLimits.pageSizeMax,
    default: taskLimits.pageSizeMax,
  }),
};

export const IdParams = Type.Object({ id: Type.String({ minLength: 1, maxLength: 128 }) });
