/** Makes a task's image available to the driver, from an input file, a registry or another node. */

import { type ApiRole, hasRole } from '../../../../domain/roles.ts';
import type { Assignment } from '../../../../domain/tasks/assignment.ts';
import { registrySecretOf } from '../../../../domain/tasks/registry-secret.ts';
import { localTagUse } from '../../../../execution/images/model/local-tags.ts';
import type { ImageRequest, NodeImages } from '../../../../execution/ports.ts';
import { errorText, toMusterError } from '../../../../lib/errors.ts';
import type { Log } from '../../../../lib/ports/log.ts';
import type { LinkClient } from '../../../../platform/link/node.ts';
import type { ControllerFiles } from '../../../../platform/link/ports.ts';
import type { AttemptHook } from '../attempt-hook.ts';
import { unlessAborted } from '../waiting.ts';
import { isImageArchive } from './inputs.ts';

interface Deps {
  readonly log: Log;
  readonly images: Pick<NodeImages, 'pull'>;
  readonly files: Pick<ControllerFiles, 'openBlob' | 'openImage'>;
  readonly link: Pick<LinkClient, 'request'>;
  readonly machineMode: { isLent(): boolean };
  /** Whether `worker.private_images` is `everyone`. */
  readonly sharesPrivateImages: boolean;
}

export function imageHook({
  images,
  files,
  link,
  machineMode,
  sharesPrivateImages,
  log,
}: Deps): AttemptHook {
  return {
    name: 'image',
    async prepare({ assignment, isolationLevel, abort, timer, reportProgress }, prepared) {
      const { account = '', role = 'submitter', spec } = assignment;
      if (spec.image === undefined || prepared.image !== undefined) return undefined;
      const origin = originOf(files, assignment);
      const isPublicOnly = !(sharesPrivateImages || mayUsePrivateImages(role, machineMode));
      const source = {
        name: spec.image,
        isolationLevel,
        abort,
        account,
        isPublicOnly,
        ...localTagUse(spec, role),
        login: await loginOf(link, assignment),
        ...origin,
      };
      const onProgress = (message: string, isWarning = false) => {
        // The next status of the task replaces this message.
        if (isWarning)
          log.warn('an image was unpacked with omissions', { taskId: assignment.taskId, message });
        reportProgress(message);
      };
      const pull = () => unlessAborted(abort, images.pull(source, onProgress));
      return { image: await timer.measure('image', pull) };
    },
  };
}

/** Whether a role may use the images and registry logins of the machine. A controller can claim any role. */
export function mayUsePrivateImages(role: ApiRole, mode: Deps['machineMode']): boolean {
  return hasRole(role, 'admin') && !mode.isLent();
}

async function loginOf(
  link: Deps['link'],
  { taskId, attempt, spec }: Assignment,
): Promise<string | undefined> {
  const secret = registrySecretOf(spec);
  if (secret === undefined) return undefined;
  const { values } = await link.request('secrets_request', { task_id: taskId, attempt });
  return Buffer.from(new Map(Object.entries(values)).get(secret) ?? '', 'base64').toString();
}

function originOf(
  files: Deps['files'],
  { taskId, attempt, spec }: Assignment,
): Pick<ImageRequest, 'archive' | 'build' | 'fetchFromPeerNode'> {
  const input = spec.inputs?.findLast((file) => isImageArchive(spec, file));
  if (input) {
    const fetch = () => files.openBlob(input.sha256, input.size_bytes);
    return {
      archive: { sha256: input.sha256, fetch },
      ...(spec.build && { build: spec.build }),
    };
  }
  return fromPeerNode(files, taskId, attempt);
}

/** Lets a pull fall back to the copy of another node, which the controller relays. */
export function fromPeerNode(
  files: Deps['files'],
  taskId: string,
  attempt: number,
): Pick<ImageRequest, 'fetchFromPeerNode'> {
  return {
    async fetchFromPeerNode() {
      try {
        return await files.openImage(taskId, attempt);
      } catch (error) {
        if (toMusterError(error).code !== 'NOT_FOUND') throw error;
        return errorText(error);
      }
    },
  };
}
