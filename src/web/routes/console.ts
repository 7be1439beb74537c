import type { FastifyReply, FastifyRequest } from 'fastify';
import { MusterError } from '../../lib/errors.ts';
import type { ConsoleEncoding, ConsoleFile, ConsoleFiles } from '../../lib/ports/process.ts';
import { Type } from '../../lib/schema.ts';
import type { App } from '../../platform/http/app-types.ts';
import { pageHeaders } from '../../platform/http/browser-security.ts';
import { errorPage } from '../../platform/http/page.ts';

/** Addresses of the console: what is shown there, the page decides. */
const places = [
  '/',
  '/fleet',
  '/nodes',
  '/tasks',
  '/services',
  '/memory',
  '/terminal',
  '/events',
  '/alerts',
  '/members',
  '/settings',
  '/trust',
] as const;
const forever = 'public, max-age=31536000, immutable';

/**
 * The web console. It is the same for everybody and holds no data, so it is open: what it shows comes
 * from the API, which asks who calls.
 */
export function consoleRoutes(app: App, files: ConsoleFiles): void {
  const options = { config: { open: true }, schema: { hide: true } };
  const page = async (request: FastifyRequest, reply: FastifyReply) => {
    const file = await files.page();
    if (file === null) return sendNotBuilt(reply);
    reply.headers(pageHeaders).header('cache-control', 'no-cache');
    return await sendFile(file, request, reply);
  };
  for (const place of places) {
    app.get(place, options, page);
    if (place !== '/') app.get(`${place}/:id`, options, page);
  }
  const named = {
    ...options,
    schema: { hide: true, params: Type.Object({ name: Type.String() }) },
  };
  app.get('/console/:name', named, async (request, reply) => {
    const file = await files.asset(request.params.name);
    if (file === null) throw new MusterError('NOT_FOUND', 'the console has no such file');
    reply.header('cache-control', forever);
    return await sendFile(file, request, reply);
  });
}

async function sendFile(
  file: ConsoleFile,
  { headers }: FastifyRequest,
  reply: FastifyReply,
): Promise<FastifyReply> {
  reply.headers({ etag: file.etag, vary: 'accept-encoding' });
  if (headers['if-none-match'] === file.etag) return reply.code(304).send();
  const encoding = encodingFor(headers['accept-encoding']);
  if (encoding !== 'identity') reply.header('content-encoding', encoding);
  return reply.type(file.type).send(await file.read(encoding));
}

/** The smallest that the browser takes. */
function encodingFor(accepted: string | string[] | undefined): ConsoleEncoding {
  const names = String(accepted ?? '')
    .split(',')
    .filter((part) => !/;\s*q=0(\.0*)?\s*$/.test(part))
    .map((part) => part.split(';', 1)[0]?.trim());
  return (['br', 'gzip'] as const).find((name) => names.includes(name)) ?? 'identity';
}

function sendNotBuilt(reply: FastifyReply): FastifyReply {
  const error = new MusterError('UNAVAILABLE', 'the console is not built on this node', {
    details: 'everything else works: the command line, the API',
    suggestion: 'in the folder of the clone: npm run build',
  });
  return reply.code(503).headers(pageHeaders).send(errorPage(error));
}
