import { limits } from '../../lib/limits.ts';
import { Time, type TSchema, Type } from '../../lib/schema.ts';
import { roleRequirements as needsTexts, type RoleRequirement, refTo } from './api/endpoint.ts';
import { ErrorAnswer, Pagination } from './api/envelope.ts';

/** Bytes of no type that is known. */
export const octets = 'application/octet-stream';

/** What a route is for, as the OpenAPI document shows it, and who may call it, which the app asks. */
export function about(tag: string, summary: string, needs: RoleRequirement, more = '') {
  const description = [needsTexts[needs], more].filter((text) => text !== '').join(' ');
  return { tags: [tag], summary, description, needs, ...(needs === 'public' && { security: [] }) };
}

const done = { description: 'it is done' };
const error = { description: 'why it was refused', ...refTo(ErrorAnswer) };

/** The answers of a route: the data in its envelope, or an error. */
export function answers(status: 200 | 201, data: TSchema) {
  const envelope = {
    status: Type.Literal('success'),
    timestamp: Time,
    data,
    request_id: Type.String(),
  };
  return { [status]: Type.Object(envelope, done), '4xx': error, '5xx': error };
}

/** The same for one page of a list. */
export function answersPage(item: TSchema) {
  const envelope = {
    status: Type.Literal('success'),
    timestamp: Time,
    data: Type.Array(item),
    request_id: Type.String(),
    pagination: refTo(Pagination),
  };
  return { 200: Type.Object(envelope, done), '4xx': error, '5xx': error };
}

/** Answers that are no JSON. */
export function answersContent(description: string, ...contentTypes: readonly string[]) {
  const bytes = { schema: { type: 'string', format: 'binary' } };
  const content = Object.fromEntries(contentTypes.map((type) => [type, bytes]));
  return { 200: { description, content }, '4xx': error, '5xx': error };
}

/** The answer of a route that is for WebSockets. */
export const switchesProtocols = {
  101: { description: 'a WebSocket', type: 'null' },
  '4xx': error,
  '5xx': error,
};

/** The body of an upload: bytes, which nobody checks. */
export const uploadBody = {
  content: { 'application/octet-stream': { schema: { type: 'string', format: 'binary' } } },
};

export const pageFields = {
  page: Type.Integer({ minimum: 1, maximum: 1_000_000, default: 1 }),
  page_size: Type.Integer({ minimum: 1, maximum: limits.pageSizeMax, default: limits.pageSizeMax }),
};

export const IdParams = Type.Object({ id: Type.String({ minLength: 1, maxLength: 128 }) });
