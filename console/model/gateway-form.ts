/** Converts between the gateway settings of a service and the text in their form fields. */

import type { ServiceView } from '../../src/client/client.ts';
import { clusterRoles } from '../../src/domain/roles.ts';
import { parseDuration } from '../../src/lib/duration.ts';
import { type Parsed, parseField } from './task-form.ts';

type Settings = Pick<ServiceView, 'auth' | 'domains' | 'models' | 'idle_ms' | 'sticky'>;

export interface GatewayForm {
  /** `open`, `signed-in`, `named`, or the lowest role that is admitted. Empty if not set. */
  readonly access: string;
  readonly users: string;
  readonly exempt: string;
  readonly domains: string;
  readonly models: string;
  readonly idle: string;
  /** `least-requests` or `sticky`. Empty if not set. */
  readonly balancing: string;
}

/** The initial values for a deployment, which change no setting. */
export const unsetGatewayForm: GatewayForm = {
  access: '',
  users: '',
  exempt: '',
  domains: '',
  models: '',
  idle: '',
  balancing: '',
};

export function gatewayFormOf({
  auth,
  domains,
  models,
  idle_ms: idleMs,
  sticky,
}: Settings): GatewayForm {
  const unnamed = (auth?.role ?? auth?.users) === undefined;
  const seconds = (idleMs ?? 0) / 1000;
  const idle = seconds % 60 === 0 ? `${seconds / 60}m` : `${seconds}s`;
  return {
    access: auth === null ? 'open' : unnamed ? 'signed-in' : (auth.role ?? 'named'),
    users: auth?.users?.join(', ') ?? '',
    exempt: auth?.exempt_paths?.join(', ') ?? '',
    domains: domains.join(', '),
    models: models.join(', '),
    idle: idleMs === null ? '' : idle,
    balancing: sticky ? 'sticky' : 'least-requests',
  };
}

/** Returns all settings. A field that is not set has its default value. */
export function gatewaySettingsOf({
  access,
  users,
  exempt,
  domains,
  models,
  idle,
  balancing,
}: GatewayForm): Parsed<Settings> {
  const role = clusterRoles.find((one) => one === access);
  const names = wordsOf(users);
  const paths = wordsOf(exempt);
  // An empty list is sent for `named`, so that the API rejects it instead of admitting every user.
  const hasNames = access === 'named' || (role !== undefined && names.length > 0);
  const isOpen = access === 'open' || access === '';
  return parseField('idle_ms', () => ({
    auth: isOpen
      ? null
      : {
          ...(role && { role }),
          ...(hasNames && { users: names }),
          ...(paths.length > 0 && { exempt_paths: paths }),
        },
    domains: wordsOf(domains),
    models: wordsOf(models),
    idle_ms: idle.trim() === '' ? null : parseDuration(idle.trim()),
    sticky: balancing === 'sticky',
  }));
}

/** Returns only the settings that are set, so that deploying again does not turn off the sign-in. */
export function changedSettings(form: GatewayForm): Parsed<Partial<Settings>> {
  const all = gatewaySettingsOf(form);
  if (!all.ok) return all;
  const { auth, domains, models, idle_ms: idleMs, sticky } = all.value;
  const value = {
    ...(form.access !== '' && { auth }),
    ...(domains.length > 0 && { domains }),
    ...(models.length > 0 && { models }),
    ...(idleMs !== null && { idle_ms: idleMs }),
    ...(form.balancing !== '' && { sticky }),
  };
  return { ok: true, value };
}

function wordsOf(text: string): string[] {
  return text.split(/[\s,]+/).filter((word) => word !== '');
}
