/** Converts between the gateway settings of a service and the text in their form fields. */
import { apiRoles } from '../../src/accounts/model/roles.ts';
import type { ServiceView } from '../../src/client/client.ts';
import { parseDuration } from '../../src/lib/duration.ts';

type Settings = Pick<ServiceView, 'auth' | 'domains' | 'idle_ms' | 'sticky'>;

export interface GatewayForm {
  /** `open`, `signed-in`, `named`, or the lowest role that is admitted. */
  readonly access: string;
  readonly users: string;
  readonly domains: string;
  readonly idle: string;
  /** `least-requests` or `sticky`. */
  readonly balancing: string;
}

export const emptyGatewayForm = gatewayFormOf({
  auth: null,
  domains: [],
  idle_ms: null,
  sticky: false,
});

export function gatewayFormOf({ auth, domains, idle_ms: idleMs, sticky }: Settings): GatewayForm {
  const unnamed = auth?.role === 'viewer' || (auth?.role ?? auth?.users) === undefined;
  const seconds = (idleMs ?? 0) / 1000;
  const idle = seconds % 60 === 0 ? `${seconds / 60}m` : `${seconds}s`;
  return {
    access: auth === null ? 'open' : unnamed ? 'signed-in' : (auth.role ?? 'named'),
    users: auth?.users?.join(', ') ?? '',
    domains: domains.join(', '),
    idle: idleMs === null ? '' : idle,
    balancing: sticky ? 'sticky' : 'least-requests',
  };
}

/** Throws INVALID_ARGUMENT if the idle timeout is not a duration. */
export function gatewaySettingsOf({
  access,
  users,
  domains,
  idle,
  balancing,
}: GatewayForm): Settings {
  const role = apiRoles.find((one) => one === access);
  const names = wordsOf(users);
  // An empty list is sent for `named`, so that the API rejects it instead of admitting every user.
  const hasNames = access === 'named' || (role !== undefined && names.length > 0);
  return {
    auth: access === 'open' ? null : { ...(role && { role }), ...(hasNames && { users: names }) },
    domains: wordsOf(domains),
    idle_ms: idle.trim() === '' ? null : parseDuration(idle),
    sticky: balancing === 'sticky',
  };
}

/** Like `gatewaySettingsOf`, without the settings that have their default values. */
export function changedSettings(form: GatewayForm): Partial<Settings> {
  const { auth, domains, idle_ms: idleMs, sticky } = gatewaySettingsOf(form);
  return {
    ...(auth !== null && { auth }),
    ...(domains.length > 0 && { domains }),
    ...(idleMs !== null && { idle_ms: idleMs }),
    ...(sticky && { sticky }),
  };
}

function wordsOf(text: string): string[] {
  return text.split(/[\s,]+/).filter((word) => word !== '');
}
