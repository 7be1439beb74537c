/** The admission steps for the fields that every task has. Other steps live with their features. */
import type { Authoriser } from '../../../cluster/access/controller.ts';
import type { Identities } from '../../../cluster/accounts/controller/identities.ts';
import { type ApiRole, hasRole } from '../../../domain/roles.ts';
import { isSandboxed } from '../../../domain/runtimes/isolation.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { blobsOf } from '../../../domain/tasks/storage-spec.ts';
import { invalidField, MusterError } from '../../../lib/errors.ts';
import { levelsOf, needsEngine, placementRole } from '../../scheduler/placement/demand.ts';
import { hostNetworkSuggestion } from '../../scheduler/placement/explanation.ts';
import { parseNodeSelector } from '../../scheduler/placement/selector.ts';
import type { DispatcherView } from '../../scheduler/view.ts';
import { checkSpec } from '../model/check-spec.ts';
import {
  type AdmissionRequest,
  type CheckStep,
  type DefaultStep,
  ownerOf,
  workOf,
} from './admission.ts';

interface StepDeps {
  readonly access: Authoriser;
  readonly identities: Pick<Identities, 'roleOfAnyOwner'>;
}

/**
 * Returns the caller's role if the caller owns the work, but the work would be placed with a higher role.
 * This happens when a session or a memory ticket has a lower role than its owner.
 */
export function roleCapOf(
  { access, identities }: StepDeps,
  spec: TaskSpec,
  request: AdmissionRequest,
): ApiRole | undefined {
  const { caller, work } = request;
  const role = caller.principal.uncappedRole ?? caller.principal.role;
  if (role === null || role === 'admin' || (work && !access.owns(caller, work))) return undefined;
  const ownerRole = identities.roleOfAnyOwner(ownerOf(request));
  return ownerRole && !hasRole(role, placementRole(spec, ownerRole)) ? role : undefined;
}

/** Places work with at most the role of the credential that submitted it. */
export function capRole(deps: StepDeps): DefaultStep {
  return (spec, request) => {
    const roleMax = roleCapOf(deps, spec, request);
    return roleMax ? { ...spec, role_max: roleMax } : spec;
  };
}

/**
 * Keeps a spec out of Docker and Podman if it could be placed as an admin's, but its author is no admin. An
 * MCP client has a lower role than its key. An operator can change the work of another owner, who may be
 * enabled or promoted later.
 */
export function keepOutOfEngine({ access, identities }: StepDeps): DefaultStep {
  return (spec, request) => {
    if (spec.image === undefined || access.may(request.caller, 'workload.usePrivileges'))
      return spec;
    const isOwn = access.owns(request.caller, workOf(request));
    const ownerRole = isOwn ? identities.roleOfAnyOwner(ownerOf(request)) : 'admin';
    const role = placementRole(spec, ownerRole ?? 'submitter');
    if (!levelsOf(spec, role)?.includes('container')) return spec;
    // With the lower role, placement rejects the spec and states the reason.
    return needsEngine(spec)
      ? { ...spec, role_max: 'operator' }
      : { ...spec, isolation: 'sandbox' };
  };
}

/**
 * Lets work run on the untrusted node that it names. The spec records that choice, so that work which named a
 * trusted node still leaves it after `muster nodes untrust`. Ids do not count, because Muster itself pins
 * work by id.
 */
export function optIntoNamedNode({
  tasks,
}: {
  readonly tasks: Pick<DispatcherView, 'nodes'>;
}): DefaultStep {
  return (requested) => {
    const selector = requested.requirements?.node;
    if ((selector ?? requested.untrusted_node) === undefined) return requested;
    const { untrusted_node: _earlier, ...spec } = requested;
    if (selector === undefined || spec.checkpoint || spec.nodes !== undefined) return spec;
    const where = parseNodeSelector(selector);
    for (const { name, isUntrusted, removed } of tasks.nodes())
      if (isUntrusted && !removed && where.names({ id: name, name }))
        return { ...spec, untrusted_node: name };
    return spec;
  };
}

/** Work runs with the role, caches and memory regions of its owner's name, which a successor may hold now. */
export function checkOwnerNotReplaced({
  identities,
}: {
  readonly identities: Pick<Identities, 'hasSuccessor'>;
}): CheckStep {
  return (_spec, { work }) => {
    if (work === undefined || !identities.hasSuccessor(work)) return;
    throw new MusterError('CONFLICT', 'the work of a removed owner cannot start again', {
      details: `${work.owner} is now another user, key or node, whose role and data the work would get`,
      suggestion:
        'remove the work, which keeps its volumes and secrets, and submit or deploy it as your own',
    });
  };
}

export const checkFields: CheckStep = (spec, { where }) => {
  const error = checkSpec(spec, where);
  if (error !== undefined) throw error;
};

export const checkUploads: CheckStep = (spec, { fileSizes, where = '' }) => {
  for (const { path, sha256, size_bytes: declaredBytes } of blobsOf(spec)) {
    const sizeBytes = fileSizes?.get(sha256);
    if (sizeBytes === declaredBytes) continue;
    throw new MusterError('INVALID_ARGUMENT', 'an input file of the task has not been uploaded', {
      details:
        sizeBytes === undefined
          ? `${where}inputs ${JSON.stringify(path)}: no file with the hash ${sha256} was uploaded`
          : `${where}inputs ${JSON.stringify(path)}: the file has ${sizeBytes} bytes, but the spec declares ${declaredBytes}`,
      suggestion: 'upload the file first with PUT /api/v1/blobs/{sha256}',
    });
  }
};

export const checkSingleNode: CheckStep = ({ nodes }, { isElement, where = '' }) => {
  if (nodes === undefined || isElement) return;
  throw invalidField(`${where}nodes`, {
    details: 'a multi-node job cannot be a single task, part of a batch, or on a schedule',
    suggestion: 'submit it with muster run --nodes, or to POST /api/v1/arrays',
  });
};

export function checkIsolation({ access }: Pick<StepDeps, 'access'>): CheckStep {
  return ({ isolation }, { caller }) => {
    if (isolation === undefined || isSandboxed(isolation)) return;
    if (access.may(caller, 'workload.weakenIsolation')) return;
    const { actor, role } = caller.principal;
    throw new MusterError(
      'PERMISSION_DENIED',
      `only operators can run tasks with isolation ${isolation}`,
      {
        details: `${actor} has the role ${role}; at this level a task shares the host's network`,
        suggestion: 'use --isolation sandbox, or ask an admin to run `muster users role`',
      },
    );
  };
}

export function checkHostNetwork({
  access,
  identities,
  tasks,
}: StepDeps & { readonly tasks: Pick<DispatcherView, 'nodes'> }): CheckStep {
  return (spec, request) => {
    if (!spec.host_network) return;
    const isAllowed = access.may(request.caller, 'workload.useHostNetwork', {
      isOpenOnSomeNode: [...tasks.nodes()].some(({ policy }) => policy.host_network === 'everyone'),
      placementRole: placementRole(
        spec,
        identities.roleOfAnyOwner(ownerOf(request)) ?? 'submitter',
      ),
    });
    if (isAllowed) return;
    const { actor, role } = request.caller.principal;
    const isJob = spec.nodes !== undefined;
    throw new MusterError('PERMISSION_DENIED', 'the host network requires the operator role', {
      details: `${isJob ? '--nodes implies --host-network, and ' : ''}${actor} has the role ${role}`,
      suggestion: isJob
        ? hostNetworkSuggestion('each node', true)
        : 'use --network for outbound access, or ask the owner of a node to set worker.host_network = "everyone"',
    });
  };
}
