/**
 * Applies and validates the gateway settings of a service: sign-in, domains, models, idle timeout and
 * sticky sessions.
 */

import { pinned } from '../../../core/scheduler/placement/selector.ts';
import { isUserName } from '../../../domain/roles.ts';
import { publicPortNames } from '../../../domain/tasks/port-spec.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { isDomainName, isPrivateDomain, isWithin } from '../../../lib/domain-name.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Wire } from '../../../lib/schema.ts';
import { gatewayLimits } from '../../gateway/limits.ts';
import { modelEndpointName } from '../../gateway/model/model-routing.ts';
import type { GatewaySettings } from '../../gateway/model/settings.ts';
import { isRoutedPort, publishedPortsOf } from '../model/published-ports.ts';
import {
  dataNodeOf,
  gatewaySettingsOf,
  replicaSpec,
  type ServiceRecord,
} from '../model/service.ts';

/** Returns the service with the settings that the request names. The others keep their values. */
export function withGatewaySettings(
  service: ServiceRecord,
  { sticky, auth, domains, models, idle_ms: idleMs }: Partial<Wire<typeof GatewaySettings>>,
): ServiceRecord {
  const current = gatewaySettingsOf(service);
  const rule = structuredClone(auth);
  // A service with models requires sign-in by default. Otherwise any client could use or wake the model
  // at the service's own URL.
  const impliedRule = models?.length ? {} : null;
  const gateway = {
    sticky: sticky ?? current.sticky,
    // The request type is read-only, and `rule` is a deep copy.
    auth: rule === undefined ? (current.auth ?? impliedRule) : (rule as GatewaySettings['auth']),
    domains: domains ? [...new Set(domains.map((one) => one.toLowerCase()))] : current.domains,
    models: models ? [...new Set(models)] : current.models,
    idle_ms: idleMs === undefined ? current.idle_ms : idleMs,
  };
  return { ...service, gateway };
}

/**
 * Throws if the settings cannot be honoured for the service's ports, or if the caller may not use a domain.
 * @param stored All stored services, which may include an earlier state of this one.
 */
export function checkGatewaySettings(
  mayClaimDomain: boolean,
  service: ServiceRecord,
  stored: readonly ServiceRecord[],
  consoleHost: string,
): void {
  const { name, spec } = service;
  const { auth, domains, models } = gatewaySettingsOf(service);
  const [routedPort] = publicPortNames(spec);
  if (routedPort === undefined && (auth !== null || domains.length > 0)) {
    const flag = models.length > 0 ? 'model' : auth === null ? 'domain' : 'auth';
    throw new MusterError(
      'INVALID_ARGUMENT',
      `--${flag} needs an HTTP port, but ${name} has none`,
      {
        suggestion: `add --port, or use --no-${flag}`,
      },
    );
  }
  const published = publishedPortsOf(spec).find((port) => isRoutedPort(spec, port.name))?.port;
  if (auth !== null && published !== undefined) {
    throw new MusterError(
      'INVALID_ARGUMENT',
      `the published port ${published} would bypass --auth`,
      {
        details: `it leads to the same port of ${name} as the gateway route`,
        suggestion: service.project
          ? 'deploy the Compose file again with --auth or x-muster.auth, which stops publishing that port'
          : 'do not publish that port, and use the URL of the service',
      },
    );
  }
  checkDomains(mayClaimDomain, service, stored, consoleHost);
}

/**
 * Throws if a change turns on sign-in, or changes the spec of a service with sign-in, and no node can keep
 * clients from connecting to the replicas directly.
 */
export function checkSignInHolds(
  service: ServiceRecord,
  stored: ServiceRecord | undefined,
  checkSatisfiable: (spec: TaskSpec) => void,
): void {
  if (gatewaySettingsOf(service).auth === null) return;
  if (stored?.spec === service.spec && gatewaySettingsOf(stored).auth !== null) return;
  if (service.spec.host_network) {
    throw new MusterError('INVALID_ARGUMENT', 'the host network would bypass --auth', {
      details: `clients could connect to ${service.name} at the node's address without signing in`,
      suggestion: `remove ${service.project ? 'network_mode: host' : '--host-network'}, or use --no-auth and the application's own sign-in`,
    });
  }
  const spec = replicaSpec(service);
  const dataNode = dataNodeOf(service);
  checkSatisfiable(dataNode ? { ...spec, requirements: pinned(spec, dataNode.nodeId) } : spec);
}

/**
 * Throws if the service's models cannot be served. A model name belongs to one owner, because another
 * owner's service would receive the prompts that are meant for it.
 * @param isHostTaken Whether a node or the console has the host name of the model endpoint.
 */
export function checkModels(
  service: ServiceRecord,
  others: readonly ServiceRecord[],
  isHostTaken: boolean,
): void {
  const { auth, models } = gatewaySettingsOf(service);
  if (models.length === 0) return;
  if (auth === null) {
    throw new MusterError(
      'INVALID_ARGUMENT',
      `${service.name} serves models, so it requires sign-in`,
      {
        suggestion: 'use --auth, or remove its models with --no-model',
      },
    );
  }
  if (isHostTaken || [service, ...others].some(({ name }) => name === modelEndpointName)) {
    throw new MusterError(
      'CONFLICT',
      `the model endpoint needs the host name ${modelEndpointName}`,
      {
        suggestion: 'rename the node, service or console that has this name',
      },
    );
  }
  for (const other of others.filter(({ owner }) => owner !== service.owner)) {
    const taken = gatewaySettingsOf(other).models.find((model) => models.includes(model));
    if (taken === undefined || other.name === service.name) continue;
    throw new MusterError(
      'CONFLICT',
      `the service ${other.name} of ${other.owner} already serves ${taken}`,
      {
        suggestion: 'choose another model name',
      },
    );
  }
}

/**
 * Throws NOT_FOUND if the rule newly admits a user who does not exist, because anyone could choose that name
 * at a single sign-on provider. Only admins name API keys and system accounts.
 */
export function checkAdmittedUsers(
  service: ServiceRecord,
  stored: ServiceRecord | undefined,
  hasUser: (name: string) => boolean,
): void {
  const usersOf = (one?: ServiceRecord) => (one && gatewaySettingsOf(one).auth?.users) ?? [];
  const unknown = usersOf(service).find(
    (name) => isUserName(name) && !hasUser(name) && !usersOf(stored).includes(name),
  );
  if (unknown === undefined) return;
  throw new MusterError('NOT_FOUND', `cannot admit ${unknown}: there is no such user`, {
    suggestion:
      'create the account first; a user of single sign-on must sign in to the console once',
  });
}

function checkDomains(
  mayClaimDomain: boolean,
  service: ServiceRecord,
  stored: readonly ServiceRecord[],
  consoleHost: string,
): void {
  const owners = new Map(
    stored.flatMap((one) => gatewaySettingsOf(one).domains.map((domain) => [domain, one.name])),
  );
  const { domains } = gatewaySettingsOf(service);
  for (const domain of domains.filter((one) => owners.get(one) !== service.name)) {
    if (!isDomainName(domain) || isPrivateDomain(domain) || isWithin(domain, 'localhost')) {
      throw new MusterError('INVALID_ARGUMENT', `'${domain}' is not a public host name`, {
        suggestion: `use a name such as app.example.org; ${service.name}.local needs no --domain`,
      });
    }
    if (!mayClaimDomain) {
      throw new MusterError('PERMISSION_DENIED', '--domain requires the admin role', {
        suggestion: `an admin can run: muster services update ${service.name} --domain ${domain}`,
      });
    }
    if (domain === consoleHost) {
      throw new MusterError('CONFLICT', `the console already uses the domain ${domain}`, {
        suggestion: 'choose another domain, or change the setting console.url',
      });
    }
    const owner = owners.get(domain);
    if (owner !== undefined) {
      throw new MusterError('CONFLICT', `the service ${owner} already uses the domain ${domain}`, {
        suggestion: `release it first: muster services update ${owner} --no-domain`,
      });
    }
  }
  const others = [...owners.values()].filter((name) => name !== service.name);
  if (others.length + domains.length > gatewayLimits.domainsMax) {
    throw new MusterError('RESOURCE_EXHAUSTED', 'too many domains', {
      details: `the limit is ${gatewayLimits.domainsMax}`,
      suggestion: 'set gateway.domain and upload a wildcard certificate instead',
    });
  }
}
