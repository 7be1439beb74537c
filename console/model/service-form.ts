/** Converts the form that deploys a service to a task spec. */

import { withPublishedPorts } from '../../src/apps/services/model/publish-option.ts';
import type { TaskSpec } from '../../src/client/client.ts';
import { portsOf } from './service-ports.ts';
import { emptyForm, parseField, type SpecResult, specOf } from './task-form.ts';

/** The initial values of the form. */
export const emptyService = {
  name: '',
  image: '',
  packages: '',
  command: '',
  /** One `NAME=value` per line. */
  variables: '',
  port: 'http',
  health: '',
  replicas: '1',
  memory: '',
  gpus: '',
  gpuMemory: '',
  node: '',
  secrets: '',
  /** One value of `--volume` per line. A path alone mounts the volume that is named after the service. */
  volumes: '',
  /** One value of `--mount` per line. */
  mounts: '',
  expose: '',
  publish: '',
};
export type ServiceForm = typeof emptyService;

const wordsOf = (text: string) => text.split(/[\s,]+/).filter(Boolean);
const linesOf = (text: string) => text.split('\n').flatMap((line) => line.trim() || []);

/** Builds the spec, or returns a validation error. The controller validates it further. */
export function serviceSpecOf(form: ServiceForm, extraSpec: Partial<TaskSpec> = {}): SpecResult {
  const { name, port, expose, publish, health, ...task } = form;
  const lines = linesOf(form.volumes);
  if (lines.filter((line) => line.startsWith('/')).length > 1) {
    const problem =
      'only one volume can be named after the service; write the others as NAME:/path';
    return { ok: false, field: 'volumes', problem };
  }
  const volumes = lines
    .map((line) => (/^\/[^:]*(:[^/]*)?$/.test(line) ? `${name}:${line}` : line))
    .join('\n');
  // Do not wrap the command in `sh -c` for a container image, because some images have no shell.
  const isShell = task.image === '';
  // The form hides the packages while it has an image.
  const packages = isShell ? task.packages : '';
  const base = specOf({ ...emptyForm, ...task, packages, volumes, isShell, extraSpec });
  if (!base.ok) return base;
  const ports = parseField('publish', () =>
    withPublishedPorts(portsOf(port, expose), wordsOf(publish)),
  );
  if (!ports.ok) return ports;
  return {
    ok: true,
    spec: {
      ...base.spec,
      ...(Object.keys(ports.value).length > 0 && { ports: ports.value }),
      ...(health !== '' && { health: { http: health } }),
    },
  };
}
