/** Saved backup settings act with the rights that their author has now, so each use checks them again. */
import type { Authoriser } from '../../../cluster/access/controller.ts';
import type { Identities } from '../../../cluster/accounts/controller/identities.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Owned } from '../../../lib/principals.ts';
import type { Secrets } from '../../secrets/controller.ts';
import { type RepositoryRef, secretsOf } from '../model/backup.ts';

interface Deps {
  readonly access: Authoriser;
  readonly identities: Pick<Identities, 'lastingRoleOf'>;
  readonly secrets: Pick<Secrets, 'find'>;
}

/**
 * Throws PERMISSION_DENIED unless the account that chose the repository could choose it again.
 * @param work The projects, services and volumes that a backup reads, stops or runs a command in.
 */
export function requireCurrentRights(
  { access, identities, secrets }: Deps,
  repository: RepositoryRef,
  work: readonly (Owned & { readonly name: string })[] = [],
): void {
  const { chosenBy, nodeId, location, isApproved } = repository;
  const role = identities.lastingRoleOf(chosenBy);
  const author = access.ownerOf(chosenBy, role);
  const refusal = (action: string) =>
    new MusterError('PERMISSION_DENIED', `${chosenBy.owner} may no longer ${action}`, {
      details: 'an account that may do so must name the repository again, with --password-secret',
    });
  if (role !== 'admin' && role !== 'submitter') throw refusal('use backups');
  if (nodeId === undefined && !access.may(author, 'backup.useServer'))
    throw refusal(`use the host network to reach ${location}`);
  if (isApproved && !access.may(author, 'workload.usePrivileges')) throw refusal(`use ${location}`);
  for (const { name } of secretsOf(repository)) {
    const secret = secrets.find(name);
    if (secret && !access.may(author, 'secret.manage', secret))
      throw refusal(`use the secret ${name}`);
  }
  for (const owned of work)
    if (!access.may(author, 'backup.manage', owned)) throw refusal(`back up ${owned.name}`);
}
