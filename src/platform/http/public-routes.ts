import { X509Certificate } from 'node:crypto';
import type { JoinAnswer } from '../../cluster/enrolment/model/join-messages.ts';
import { MusterError } from '../../lib/errors.ts';
import { Type } from '../../lib/schema.ts';
import type { StoreHealth } from '../../tasks/controller/queue.ts';
import type { App } from './app-types.ts';
import { success } from './envelope.ts';
import { about, answers } from './route-schema.ts';

const Up = Type.Object({ up: Type.Literal(true) });

/** For those who watch whether the daemon lives. */
export function healthRoutes(app: App, storeHealth: () => StoreHealth): void {
  app.get(
    '/health',
    {
      config: { open: true },
      schema: {
        ...about('health', 'Does the daemon live?', 'public'),
        response: answers(200, Up),
      },
    },
    async (request) => success(request, { up: true }),
  );
  app.get(
    '/ready',
    {
      config: { open: true },
      schema: {
        ...about('health', 'Can it take work?', 'public', '503 while its store cannot be written.'),
        response: answers(200, Up),
      },
    },
    async (request) => {
      const { healthy, message } = storeHealth();
      if (healthy) return success(request, { up: true });
      throw new MusterError('UNAVAILABLE', 'the store cannot be written', {
        details: message ?? '',
      });
    },
  );
}

/** The CA that signs, and those before it. */
export type ClusterAuthorities = Pick<JoinAnswer, 'ca_pem' | 'former_cas'>;

const options = { config: { open: true }, schema: { hide: true } };
const pemType = 'application/x-pem-file';

/**
 * The certificate of the cluster CA, for who is to trust it: as text, and in the form that Windows and
 * phones install. It holds no secret, so every node gives it to everybody.
 */
export function authorityRoutes(app: App, authorities: () => ClusterAuthorities): void {
  app.get('/ca.pem', options, async (_request, reply) =>
    reply.type(pemType).send(authorities().ca_pem),
  );
  app.get('/ca.crt', options, async (_request, reply) =>
    reply
      .type('application/x-x509-ca-cert')
      .header('content-disposition', 'attachment; filename="muster-ca.crt"')
      .send(new X509Certificate(authorities().ca_pem).raw),
  );
  // Each CA before, and the certificate by which it vouches for the one after it: who knows only an earlier
  // one finds the way to the one of now.
  app.get('/ca-history.pem', options, async (_request, reply) => {
    const links = (authorities().former_cas ?? []).flatMap(
      ({ ca_pem: caPem, link_pem: linkPem }) =>
        linkPem === null ? [] : [caPem.trim(), linkPem.trim()],
    );
    return reply.type(pemType).send(links.map((pem) => `${pem}\n`).join(''));
  });
}
