/** Converts the gateway flags of `muster deploy` and `muster services update` to API fields. */

import type { GatewaySettings } from '../../apps/gateway/model/settings.ts';
import type { ClusterRole } from '../../domain/roles.ts';
import { MusterError } from '../../lib/errors.ts';

/** A `--no-` flag sets its option to false. */
export interface GatewayFlags {
  readonly sticky?: boolean;
  readonly auth?: boolean;
  readonly authRole?: ClusterRole;
  readonly authUser?: readonly string[];
  readonly authExempt?: readonly string[];
  readonly domain?: readonly string[] | false;
  readonly model?: readonly string[] | false;
  readonly idle?: number | false;
}

/** Returns only the settings that a flag names. Throws INVALID_ARGUMENT. */
export function gatewayFields(flags: GatewayFlags): Partial<GatewaySettings> {
  const { sticky, auth, authRole: role, authUser: users, domain, model, idle } = flags;
  const isRestricted = role !== undefined || users !== undefined;
  if (auth === false && isRestricted) {
    throw new MusterError(
      'INVALID_ARGUMENT',
      '--no-auth conflicts with --auth-role and --auth-user',
      {
        suggestion: 'remove one of the flags',
      },
    );
  }
  const { authExempt: exempt } = flags;
  // The flags replace the whole rule, so implying --auth could admit more users than before.
  if (exempt && !auth && !isRestricted) {
    throw new MusterError('INVALID_ARGUMENT', '--auth-exempt needs a rule for the other paths', {
      suggestion: 'add --auth, --auth-role or --auth-user',
    });
  }
  const rule = {
    ...(role && { role }),
    ...(users && { users: [...users] }),
    ...(exempt && { exempt_paths: [...exempt] }),
  };
  return {
    ...(sticky !== undefined && { sticky }),
    ...((auth !== undefined || isRestricted) && { auth: auth === false ? null : rule }),
    ...(domain !== undefined && { domains: domain === false ? [] : [...domain] }),
    ...(model !== undefined && { models: model === false ? [] : [...model] }),
    ...(idle !== undefined && { idle_ms: idle === false ? null : idle }),
  };
}
