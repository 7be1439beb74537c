/** The admission step for the secrets that a spec refers to. */
import { type Authoriser, disclosure } from '../../cluster/access/controller.ts';
import type { CheckStep } from '../../core/tasks/admission/admission.ts';
import type { GrantedAccess } from '../services/grants/controller.ts';
import { noSuchSecret, type Secrets } from './controller.ts';

interface SecretStepDeps {
  readonly access: Authoriser;
  readonly granted: GrantedAccess;
  readonly secrets: Pick<Secrets, 'find'>;
}

export function checkSecrets({ access, granted, secrets }: SecretStepDeps): CheckStep {
  return (spec, request) => {
    const { caller, work } = request;
    for (const name of Object.keys(spec.secrets ?? {})) {
      if (request.creates?.('secrets', name)) continue;
      const secret = secrets.find(name);
      if (secret === undefined) throw noSuchSecret(name);
      const reference = { kind: 'secret', name, access: 'read' } as const;
      const use = granted.useOf(secret, reference, request);
      if (!access.may(caller, 'secret.use', use)) throw granted.refusal(caller, secret, reference);
      if (work && !access.may(caller, 'workload.receive', use))
        throw disclosure(work, 'the task or service', `remove the secret ${name} from the spec`);
    }
  };
}
