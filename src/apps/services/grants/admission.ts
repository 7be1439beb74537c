/** The admission steps for shared directories, and for work whose grant was revoked. */

import { type CheckStep, workOf } from '../../../core/tasks/admission/admission.ts';
import { hostMountsOf } from '../../../domain/tasks/storage-spec.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { GrantedAccess } from './controller.ts';

export function checkShares({ granted }: { readonly granted: GrantedAccess }): CheckStep {
  return (spec, request) => {
    // The path of a project is not a share. `checkHostPaths` covers it.
    for (const mount of hostMountsOf(spec))
      if (mount.project === undefined) granted.requireShare(mount, request);
  };
}

export function checkHostPaths({ granted }: { readonly granted: GrantedAccess }): CheckStep {
  return (spec, request) => {
    for (const mount of hostMountsOf(spec)) {
      const refusal = granted.hostPathRefusal(
        workOf(request),
        spec,
        mount,
        undefined,
        request.project,
      );
      if (refusal) throw refusal;
    }
  };
}

/** The rights of the work's owner decide, so not even an admin can start such work. */
export function checkRevokedGrants({ granted }: { readonly granted: GrantedAccess }): CheckStep {
  return (spec, { work }) => {
    const revoked = work && granted.revokedReference(work, spec);
    if (!revoked) return;
    const { kind, name, access } = revoked;
    throw new MusterError(
      'PERMISSION_DENIED',
      `${work.owner} no longer has ${access} access to the ${kind} ${name}`,
      {
        suggestion: `remove the ${kind} from this work, or have its owner run \`muster ${kind}s grant\` again`,
      },
    );
  };
}
