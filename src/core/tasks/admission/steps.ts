/** The admission steps for the fields that every task has. Other steps live with their features. */

import type { Authoriser } from '../../../cluster/access/controller.ts';
import type { Identities } from '../../../cluster/accounts/controller/identities.ts';
import { isSandboxed } from '../../../domain/runtimes/isolation.ts';
import { hostNetworkCommand } from '../../../domain/runtimes/network-mode.ts';
import { buildsEnvironment } from '../../../domain/tasks/packages.ts';
import { blobsOf } from '../../../domain/tasks/storage-spec.ts';
import { invalidField, MusterError } from '../../../lib/errors.ts';
import { hostNetworkSuggestion } from '../../scheduler/placement/explanation.ts';
import { parseNodeSelector } from '../../scheduler/placement/selector.ts';
import type { DispatcherView } from '../../scheduler/view.ts';
import { checkSpec } from '../model/check-spec.ts';
import { type AdmissionRequest, type CheckStep, type DefaultStep } from './admission.ts';

interface StepDeps {
  readonly access: Authoriser;
  readonly identities: Pick<Identities, 'roleOfAnyOwner'>;
}

/** A memory ticket of an admin's key is only a submitter, and so is the token of a job that it submits. */
function isCapped({ identities }: StepDeps, { caller: { principal } }: AdmissionRequest): boolean {
  return principal.role !== 'admin' && identities.roleOfAnyOwner(principal.actor) === 'admin';
}

/** Places work with at most the role of the credential that submitted it. */
export function capRole(deps: StepDeps): DefaultStep {
  return (spec, request) => (isCapped(deps, request) ? { ...spec, role_max: 'submitter' } : spec);
}

/** Such work would share these with the uncapped work of its owner. */
export function checkCappedWork(deps: StepDeps): CheckStep {
  return (spec, request) => {
    if (
      !(buildsEnvironment(spec) || (spec.volumes ?? spec.caches ?? spec.project_network)) ||
      !isCapped(deps, request)
    )
      return;
    throw new MusterError(
      'PERMISSION_DENIED',
      'a memory ticket cannot use volumes, caches, packages, setup commands or project networks',
      {
        suggestion: 'use the whole API key',
      },
    );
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
      `only admins can run tasks with isolation ${isolation}`,
      {
        details: `${actor} has the role ${role}; at this level a task shares the host's network`,
        suggestion: 'use --isolation sandbox',
      },
    );
  };
}

export function checkHostNetwork({
  access,
  tasks,
}: Pick<StepDeps, 'access'> & { readonly tasks: Pick<DispatcherView, 'nodes'> }): CheckStep {
  return (spec, request) => {
    if (!spec.host_network) return;
    const isAllowed = access.may(request.caller, 'workload.useHostNetwork', {
      isOpenOnSomeNode: [...tasks.nodes()].some(({ policy }) => policy.host_network === 'everyone'),
    });
    if (isAllowed) return;
    const { actor, role } = request.caller.principal;
    const isJob = spec.nodes !== undefined;
    throw new MusterError('PERMISSION_DENIED', 'the host network requires permission', {
      details: `${isJob ? '--nodes implies --host-network, and ' : ''}${actor} has the role ${role}`,
      suggestion: isJob
        ? hostNetworkSuggestion('each node', true, actor)
        : `use --network for outbound access, or an admin can run: ${hostNetworkCommand(actor)}`,
    });
  };
}
