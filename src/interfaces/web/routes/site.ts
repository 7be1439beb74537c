/** Serves the documentation site and the API reference at `/docs/`. */
import { MusterError } from '../../../lib/errors.ts';
import type { ConsoleFiles } from '../../../lib/ports/process.ts';
import { Type } from '../../../lib/schema.ts';
import type { App } from '../../../platform/http/app-types.ts';
import { pageHeaders } from '../../../platform/http/browser-security.ts';
import { errorPage } from '../../../platform/http/page.ts';
import { cacheForever, sendFile } from './send-file.ts';

/** Syntax highlighting and RapiDoc need `style` attributes. Inline scripts and style sheets stay blocked. */
const siteHeaders = {
  ...pageHeaders,
  'content-security-policy': `${pageHeaders['content-security-policy']}; style-src-attr 'unsafe-inline'`,
};

/**
 * Registers the site's routes. They are public, because the files contain no cluster data. The API
 * reference loads the OpenAPI document, which requires authentication.
 */
export function siteRoutes(app: App, files: ConsoleFiles): void {
  const options = { config: { open: true }, schema: { hide: true } };
  for (const path of ['/docs', '/docs/api'])
    app.get(path, options, async (_request, reply) => reply.redirect(`${path}/`));
  const schema = { hide: true, params: Type.Object({ '*': Type.String() }) };
  app.get('/docs/*', { ...options, schema }, async (request, reply) => {
    const path = request.params['*'].replace(/(^|\/)$/, '$1index.html');
    const file = (await files.site(path)) ?? (await files.site(`${path}.html`));
    reply.headers(siteHeaders);
    if (file !== null) {
      reply.header('cache-control', path.startsWith('assets/') ? cacheForever : 'no-cache');
      return await sendFile(file, ['br'], request, reply);
    }
    const notFound = await files.site('404.html');
    if (notFound === null) return reply.code(503).send(errorPage(notBuilt()));
    return reply.code(404).send(await notFound.read('identity'));
  });
}

function notBuilt(): MusterError {
  return new MusterError('UNAVAILABLE', 'the documentation site is not built on this node', {
    details:
      'in a clone, npm start builds it in the background, which takes about a minute; ' +
      'the same pages are in the docs directory, and the API is described at /api/v1/openapi.json',
    suggestion:
      'reload this page later; if it does not change, run npm run docs:build in the source directory and restart the node',
  });
}
