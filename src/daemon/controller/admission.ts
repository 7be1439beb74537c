/** The ordered list of admission steps. See ../../core/tasks/admission/README.md. */

import { checkSecrets } from '../../apps/secrets/admission.ts';
import type { Secrets } from '../../apps/secrets/controller.ts';
import { checkCopyOwner, checkLinks, checkLinksOfOwner } from '../../apps/services/admission.ts';
import type { TaskCreators } from '../../apps/services/controller/spec-references.ts';
import {
  checkHostPaths,
  checkRevokedGrants,
  checkShares,
} from '../../apps/services/grants/admission.ts';
import type { GrantedAccess } from '../../apps/services/grants/controller.ts';
import { checkOwnerRights } from '../../apps/services/owner-rights/admission.ts';
import {
  checkHostAccess,
  checkPrivileges,
  checkProjectNetwork,
  withoutContainerId,
} from '../../apps/services/projects/admission.ts';
import { approveHostPaths } from '../../apps/shares/admission.ts';
import {
  checkReadVolumesExist,
  checkVolumes,
  protectGrantedVolumes,
} from '../../apps/volumes/admission.ts';
import type { Volumes } from '../../apps/volumes/controller.ts';
import type { Authoriser } from '../../cluster/access/controller.ts';
import type { Identities } from '../../cluster/accounts/controller/identities.ts';
import { checkAdmitRules } from '../../core/policy/admission.ts';
import { Admission, ownerOf } from '../../core/tasks/admission/admission.ts';
import {
  capRole,
  checkCappedWork,
  checkFields,
  checkHostNetwork,
  checkIsolation,
  checkOwnerNotReplaced,
  checkSingleNode,
  checkUploads,
  optIntoNamedNode,
} from '../../core/tasks/admission/steps.ts';
import { checkResume } from '../../core/tasks/checkpoints/admission.ts';
import type { Checkpoints } from '../../core/tasks/checkpoints/controller.ts';
import type { Queue } from '../../core/tasks/controller/queue.ts';
import { checkTaskInputs } from '../../core/tasks/pipelines/admission.ts';
import { withOutputChanges } from '../../domain/tasks/changed-files.ts';
import { withImpliedNetwork } from '../../domain/tasks/multi-node.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import type { TaskNotifications } from '../../observability/notifications/controller.ts';

interface AdmissionDeps extends TaskCreators {
  readonly access: Authoriser;
  readonly identities: Identities;
  readonly granted: GrantedAccess;
  readonly queue: Queue;
  readonly secrets: Secrets;
  readonly volumes: Volumes;
  readonly checkpoints: Pick<Checkpoints, 'find'>;
  readonly notifications: TaskNotifications;
  readonly packages: { withRevision(spec: TaskSpec, owner: string): TaskSpec };
}

export function createAdmission({ queue, notifications, ...others }: AdmissionDeps): Admission {
  const deps = { ...others, tasks: queue.dispatcher };
  return new Admission({
    defaults: [
      withImpliedNetwork,
      withOutputChanges,
      withoutContainerId,
      optIntoNamedNode(deps),
      approveHostPaths(deps),
      capRole(deps),
      protectGrantedVolumes(deps),
      (spec, request) => deps.packages.withRevision(spec, ownerOf(request)),
    ],
    validation: [
      checkFields,
      (spec) => notifications.checkChannels(spec),
      checkUploads,
      checkTaskInputs,
      checkReadVolumesExist(deps),
      checkSingleNode,
      checkCopyOwner(deps),
      // Not an access step, because those also run for stored specs that the caller does not change.
      checkHostAccess(deps),
      checkHostPaths(deps),
    ],
    access: [
      checkPrivileges(deps),
      checkIsolation(deps),
      checkCappedWork(deps),
      checkResume(deps),
      checkHostNetwork(deps),
      checkSecrets(deps),
      checkVolumes(deps),
      checkShares(deps),
      checkProjectNetwork(deps),
      checkLinks(deps),
      checkLinksOfOwner(deps),
    ],
    policy: [checkAdmitRules(queue)],
    quota: [(spec, request) => queue.placement.checkSatisfiable(spec, ownerOf(request))],
    restart: [
      checkOwnerNotReplaced(deps),
      checkPrivileges(deps),
      checkRevokedGrants(deps),
      checkHostPaths(deps),
      checkLinks(deps),
      checkOwnerRights(deps),
    ],
  });
}
