/** Serves the web console: its single page and its precompressed assets. */
import type { FastifyReply, FastifyRequest } from 'fastify';
import { MusterError } from '../../../lib/errors.ts';
import type { ConsoleFiles } from '../../../lib/ports/process.ts';
import { Type } from '../../../lib/schema.ts';
import type { App } from '../../../platform/http/app-types.ts';
import { pageHeaders } from '../../../platform/http/browser-security.ts';
import { errorPage } from '../../../platform/http/page.ts';
import { cacheForever, sendFile } from './send-file.ts';

/** The console's client-side routes. All of them return the same page. */
const consolePaths = [
  '/',
  '/overview',
  '/hardware',
  '/compare',
  '/arrays',
  '/schedules',
  '/volumes',
  '/shares',
  '/secrets',
  '/backups',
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
const encodings = ['br', 'gzip'] as const;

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
    return await sendFile(file, encodings, request, reply);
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
    return await sendFile(file, encodings, request, reply);
  });
}

function sendNotBuilt(reply: FastifyReply): FastifyReply {
  const error = new MusterError('UNAVAILABLE', 'the console is not built on this node', {
    details: 'the CLI and the API still work',
    suggestion: 'run npm run build in the source directory',
  });
  return reply.code(503).headers(pageHeaders).send(errorPage(error));
}
