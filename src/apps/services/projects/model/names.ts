/** The names that the services, volumes and secrets of a project have in the cluster. */

import { taskLimits } from '../../../../domain/tasks/limits.ts';
import { platformLimits } from '../../../../platform/limits.ts';

/** FNV-1a. A collision only makes a deployment fail with a conflict. */
function shortHash(text: string): string {
  let hash = 0x811c9dc5;
  for (let at = 0; at < text.length; at++) hash = Math.imul(hash ^ text.charCodeAt(at), 0x01000193);
  return (hash >>> 0).toString(16).padStart(8, '0');
}

function fitted(name: string, lengthMax: number): string {
  return name.length <= lengthMax ? name : `${name.slice(0, lengthMax - 9)}-${shortHash(name)}`;
}

/** `PROJECT-SERVICE`, as a DNS label. A service whose name starts with that of its project gets no prefix. */
export function serviceName(project: string, key: string): string {
  const label = (`${key}-`.startsWith(`${project}-`) ? key : `${project}-${key}`)
    .toLowerCase()
    .replace(/[^a-z0-9]/g, '-')
    .replace(/^-+|(?<!-)-+$/g, '');
  return fitted(label, platformLimits.serviceNameLengthMax);
}

/** Leaves room for the suffix that the volumes of further replicas get. */
const resourceNameLengthMax = taskLimits.secretNameLengthMax - 4;

/** `PROJECT_KEY`, as in Docker Compose. */
export function resourceName(project: string, key: string): string {
  return fitted(`${project}_${key}`, resourceNameLengthMax);
}

/** The name of a volume that stands for a path. Paths that read alike get different names. */
export function pathVolumeName(project: string, path: string): string {
  const words = path.replace(/[^A-Za-z0-9]+/g, '-').replace(/^-|-$/g, '');
  return resourceName(project, `${words || 'root'}-${shortHash(path)}`);
}

/** The name of a volume that the file or the image declares only by its mount point. */
export function anonymousVolumeName(project: string, key: string, target: string): string {
  return pathVolumeName(project, `${key}:${target}`);
}
