/** Routes that need no authentication: health checks and the cluster CA certificate. */
import { X509Certificate } from 'node:crypto';
import type { JoinAnswer } from '../../domain/cluster/join-messages.ts';
import { MusterError } from '../../lib/errors.ts';
import { Type } from '../../lib/schema.ts';
import type { StoreHealth } from '../store/controller/commit-loop.ts';
import type { App } from './app-types.ts';
import { success } from './envelope.ts';
import { jsonResponses, routeMetadata } from './route-schema.ts';

const Up = Type.Object({ up: Type.Literal(true) });

/** Registers the liveness and readiness checks. */
export function healthRoutes(app: App, storeHealth: () => StoreHealth): void {
  app.get(
    '/health',
    {
      config: { open: true },
      schema: {
        ...routeMetadata('health', 'Liveness check', 'public'),
        response: jsonResponses(200, Up),
      },
    },
    async (request) => success(request, { up: true }),
  );
  app.get(
    '/ready',
    {
      config: { open: true },
      schema: {
        ...routeMetadata(
          'health',
          'Readiness check',
          'public',
          'Returns 503 while the store is not writable.',
        ),
        response: jsonResponses(200, Up),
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

/** The current cluster CA and its predecessors. */
export type ClusterAuthorities = Pick<JoinAnswer, 'ca_pem' | 'former_cas'>;

const options = { config: { open: true }, schema: { hide: true } };
const pemType = 'application/x-pem-file';

/**
 * Serves the cluster CA certificate as PEM, and as DER for Windows and phones. It is not secret, so
 * every node serves it without authentication.
 */
export function caCertificateRoutes(app: App, authorities: () => ClusterAuthorities): void {
  app.get('/ca.pem', options, async (_request, reply) =>
    reply.type(pemType).send(authorities().ca_pem),
  );
  app.get('/ca.crt', options, async (_request, reply) =>
    reply
      .type('application/x-x509-ca-cert')
      .header('content-disposition', 'attachment; filename="muster-ca.crt"')
      .send(new X509Certificate(authorities().ca_pem).raw),
  );
  // Serves each previous CA, followed by the certificate with which it cross-signed its successor.
  // A client that trusts only an older CA can then build a chain to the current one.
  app.get('/ca-history.pem', options, async (_request, reply) => {
    const links = (authorities().former_cas ?? []).flatMap(
      ({ ca_pem: caPem, link_pem: linkPem }) =>
        linkPem === null ? [] : [caPem.trim(), linkPem.trim()],
    );
    return reply.type(pemType).send(links.map((pem) => `${pem}\n`).join(''));
  });
}
