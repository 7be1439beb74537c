/** Describes the gateway settings of a service for the CLI and the console. */
import { formatDuration } from '../../../lib/duration.ts';
import type { Wire } from '../../../lib/schema.ts';
import type { GatewaySettings } from './settings.ts';

/** Describes a rule for users, as in "admin role or higher, alice". */
export function describeAccess({
  role,
  users = [],
  exempt_paths: exempt = [],
}: {
  readonly role?: string;
  readonly users?: readonly string[];
  readonly exempt_paths?: readonly string[];
}): string {
  const parts = [...(role === undefined ? [] : [`${role} role or higher`]), ...users];
  const admitted = parts.length === 0 ? 'any signed-in user or API key' : parts.join(', ');
  return exempt.length === 0 ? admitted : `${admitted} (everyone at ${exempt.join(', ')})`;
}

/** Summarises the settings in one line, for example in the plan of a Compose project. */
export function describeGatewaySettings(settings: Wire<typeof GatewaySettings>): string {
  const { auth, domains, models, idle_ms: idleMs, sticky } = settings;
  return [
    auth === null ? 'no sign-in' : `sign-in admits ${describeAccess(auth)}`,
    ...(domains.length > 1 ? [`domains ${domains.join(', ')}`] : []),
    ...(models.length > 0 ? [`models ${models.join(', ')}`] : []),
    ...(idleMs === null ? [] : [`scales to zero after ${formatDuration(idleMs)}`]),
    ...(sticky ? ['sticky sessions'] : []),
  ].join('; ');
}
