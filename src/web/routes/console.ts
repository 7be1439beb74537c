/** Serves the web console: its single page and its precompressed assets. */
import type { FastifyReply, FastifyRequest } from 'fastify';
import { MusterError } from '../../lib/errors.ts';
import type { ConsoleEncoding, ConsoleFile, ConsoleFiles } from '../../lib/ports/process.ts';
import { Type } from '../../lib/schema.ts';
import type { App } from '../../platform/http/app-types.ts';
import { pageHeaders } from '../../platform/http/browser-security.ts';
import { errorPage } from '../../platform/http/page.ts';

/** The console's client-side routes. All of them return the same page. */
const consolePaths = [
  '/',
  '/overview',
  '/hardware',
  '/arrays',
  '/schedules',
  '/volumes',
  '/controllers',
  '/fleet',
  '/nodes',
  '/tasks',
  '/services',
  '/projects',
  '/memory',
  '/terminal',
  '/events',
  '/requests',
  '/alerts',
  '/policies',
  '/pools',
  '/usage',
  '/members',
  '/settings',
  '/trust',
] as const;
const cacheForever = 'public, max-age=31536000, immutable';

/**
 * Registers the console routes. They are public, because the files contain no cluster data: the
 * page loads its data from the API, which requires authentication.
 */
export function consoleRoutes(app: App, files: ConsoleFiles): void {
  const options = { config: { open: true }, schema: { hide: true } };
  const page = async (request: FastifyRequest, reply: FastifyReply) => {
    const file = await files.page();
    if (file === null) return sendNotBuilt(reply);
    reply.headers(pageHeaders).header('cache-control', 'no-cache');
    return await sendFile(file, request, reply);
  };
  for (const path of consolePaths) {
    app.get(path, options, page);
    if (path !== '/') app.get(`${path}/:id`, options, page);
  }
  const named = {
    ...options,
    schema: { hide: true, params: Type.Object({ name: Type.String() }) },
  };
  app.get('/console/:name', named, async (request, reply) => {
    const file = await files.asset(request.params.name);
    if (file === null) throw new MusterError('NOT_FOUND', 'console asset not found');
    reply.header('cache-control', cacheForever);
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

/** Returns the best compression that the browser accepts. */
function encodingFor(accepted: string | string[] | undefined): ConsoleEncoding {
  const names = String(accepted ?? '')
    .split(',')
    .filter((part) => !/;\s*q=0(\.0*)?\s*$/.test(part))
    .map((part) => part.split(';', 1)[0]?.trim());
  return (['br', 'gzip'] as const).find((name) => names.includes(name)) ?? 'identity';
}

function sendNotBuilt(reply: FastifyReply): FastifyReply {
  const error = new MusterError('UNAVAILABLE', 'the console is not built on this node', {
    details: 'the CLI and the API still work',
    suggestion: 'run npm run build in the source directory',
  });
  return reply.code(503).headers(pageHeaders).send(errorPage(error));
}
