/** Restricts privileged workloads to admins. */
import { hasRole } from '../../accounts/model/roles.ts';
import { privilegedReasons } from '../../drivers/container/model/privileges.ts';
import { MusterError } from '../../lib/errors.ts';
import type { AuthenticatedCaller } from '../../platform/http/api/caller.ts';
import type { TaskSpec } from '../model/spec.ts';

/**
 * Throws PERMISSION_DENIED if the spec is privileged and the caller is not an admin. Call this before
 * a caller starts such a workload or sends it commands or input. The role is that of the caller's
 * session or API key, so owning the workload is not enough.
 */
export function checkPrivilegedAccess({ principal }: AuthenticatedCaller, spec: TaskSpec): void {
  if (hasRole(principal.role, 'admin')) return;
  const reasons = privilegedReasons(spec);
  if (reasons.length === 0) return;
  throw new MusterError('PERMISSION_DENIED', 'a privileged workload requires the admin role', {
    details: `${principal.actor} has the role ${principal.role}, and the workload uses: ${reasons.join(', ')}`,
    suggestion: 'ask an admin to do this, or remove those settings',
  });
}
