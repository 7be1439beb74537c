/** The ordered list of admission steps. See ../../tasks/admission/README.md. */

import type { Authoriser } from '../../access/controller.ts';
import type { Identities } from '../../accounts/controller/identities.ts';
import { withImpliedNetwork } from '../../domain/tasks/multi-node.ts';
import type { TaskNotifications } from '../../observability/notifications/controller.ts';
import { checkAdmitRules } from '../../policy/admission.ts';
import { checkLinks, checkLinksOfOwner } from '../../services/admission.ts';
import {
  checkConfirmations,
  checkPrivilegedNetwork,
  checkPrivileges,
  checkProjectNetwork,
  withoutContainerId,
} from '../../services/compose/admission.ts';
import type { TaskCreators } from '../../services/controller/spec-references.ts';
import {
  checkHostPaths,
  checkRevokedGrants,
  checkShares,
} from '../../services/grants/admission.ts';
import type { GrantedAccess } from '../../services/grants/controller.ts';
import { checkSecrets } from '../../services/secrets/admission.ts';
import type { Secrets } from '../../services/secrets/controller.ts';
import {
  checkReadVolumesExist,
  checkVolumes,
  protectGrantedVolumes,
} from '../../services/volumes/admission.ts';
import type { Volumes } from '../../services/volumes/controller.ts';
import { Admission, ownerOf } from '../../tasks/admission/admission.ts';
import {
  capRole,
  checkFields,
  checkHostNetwork,
  checkIsolation,
  checkOwnerNotReplaced,
  checkSingleNode,
  checkUploads,
  keepOutOfEngine,
} from '../../tasks/admission/steps.ts';
import { checkResume } from '../../tasks/checkpoints/admission.ts';
import type { Checkpoints } from '../../tasks/checkpoints/controller.ts';
import type { Queue } from '../../tasks/controller/queue.ts';
import { checkTaskInputs } from '../../tasks/pipelines/admission.ts';

interface AdmissionDeps extends TaskCreators {
  readonly access: Authoriser;
  readonly identities: Identities;
  readonly granted: GrantedAccess;
  readonly queue: Queue;
  readonly secrets: Secrets;
  readonly volumes: Volumes;
  readonly checkpoints: Pick<Checkpoints, 'find'>;
  readonly notifications: TaskNotifications;
}

export function createAdmission({ queue, notifications, ...others }: AdmissionDeps): Admission {
  const deps = { ...others, tasks: queue.dispatcher };
  return new Admission({
    defaults: [
      withImpliedNetwork,
      withoutContainerId,
      capRole(deps),
      keepOutOfEngine(deps),
      protectGrantedVolumes(deps),
    ],
    validation: [
      checkFields,
      (spec) => notifications.checkChannels(spec),
      checkUploads,
      checkTaskInputs,
      checkReadVolumesExist(deps),
      checkSingleNode,
      // Not an access step, because those also run for stored specs that the caller does not change.
      checkConfirmations(deps),
      checkHostPaths(deps),
    ],
    access: [
      checkPrivileges(deps),
      checkIsolation(deps),
      checkResume(deps),
      checkHostNetwork(deps),
      checkSecrets(deps),
      checkVolumes(deps),
      checkShares(deps),
      checkProjectNetwork(deps),
      checkPrivilegedNetwork(deps),
      checkLinks(deps),
      checkLinksOfOwner(deps),
    ],
    policy: [checkAdmitRules(queue)],
    quota: [(spec, request) => queue.checkSatisfiable(spec, ownerOf(request))],
    restart: [
      checkOwnerNotReplaced(deps),
      checkPrivileges(deps),
      checkRevokedGrants(deps),
      checkHostPaths(deps),
      checkLinks(deps),
    ],
    command: [checkPrivileges(deps), checkConfirmations(deps)],
  });
}
