/** The admission step that keeps work from starting again after its grant was revoked. */
import { MusterError } from '../../lib/errors.ts';
import type { CheckStep } from '../../tasks/admission/admission.ts';
import type { GrantedAccess } from './controller.ts';

/** The rights of the work's owner decide, so not even an operator can start such work. */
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
