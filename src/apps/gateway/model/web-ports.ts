/** Decides which connections stay with the gateway when a service publishes port 80 or 443. */
import { isPrivateDomain, isWithin } from '../../../lib/domain-name.ts';
import { type PublishedPort, type ServiceRoutes, serviceOfHost } from './routes.ts';

export const webPorts = { http: 80, https: 443 } as const;

export function isWebPort({ port, protocol }: Partial<PublishedPort>): boolean {
  return protocol === undefined && (port === webPorts.http || port === webPorts.https);
}

/**
 * Whether the gateway keeps a host name, which must be in lower case. The first label alone is not enough:
 * any user could then name a service after a site of the publisher, and receive its requests.
 * @param hasCertificate Whether a custom certificate covers the name.
 */
export function isGatewayHost(
  routes: ServiceRoutes,
  host: string,
  hasCertificate: boolean,
): boolean {
  const label = serviceOfHost(host);
  // The console's host can be an IP address, at which plain HTTP belongs to the publisher.
  if (label === null) return false;
  if (routes.reserved_hosts?.includes(host)) return true;
  if (!hasCertificate && !isPrivateDomain(host) && !isWithin(host, 'localhost')) return false;
  if (routes.gateway_only?.includes(label)) return true;
  const route = routes.services.find(({ name, port }) => name === label && port === undefined);
  if (route === undefined) return false;
  // Browsers may hold the cookie of a service with sign-in under any of these names.
  const isUsualName = host === `${label}.local` || host === `${label}.localhost`;
  return isUsualName || hasCertificate || route.auth !== undefined;
}
