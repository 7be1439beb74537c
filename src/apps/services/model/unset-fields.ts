/** Removes fields from the spec of a service, for a partial update. */
import { RequestedSpec, type TaskSpec } from '../../../domain/tasks/spec.ts';
import { hostMountsOf, volumesOf } from '../../../domain/tasks/storage-spec.ts';
import { MusterError } from '../../../lib/errors.ts';

/** The fields whose entries are all optional. */
const maps = [
  'env',
  'secrets',
  'ports',
  'links',
  'resources',
  'limits',
  'requirements',
  'health',
  'container',
] as const;
/** The controller sets these, or they restrict the service. */
const fixed = ['command', 'name', 'lifetime', 'host_access', 'project_network'];

/** @param fields Named as in a plan. An absent field is ignored, so that a request can be repeated. */
export function withoutFields(spec: TaskSpec, fields: readonly string[]): TaskSpec {
  const result = { ...spec };
  for (const field of fields) {
    const [name = '', key] = field.split(/\.(.*)/s);
    const rest = key === undefined ? {} : withoutEntry(result, name, key);
    if (
      rest === undefined ||
      fixed.includes(name) ||
      !Object.hasOwn(RequestedSpec.properties, name)
    ) {
      throw new MusterError(
        'INVALID_ARGUMENT',
        `cannot unset ${JSON.stringify(field.slice(0, 80))}`,
        {
          suggestion:
            'use a form such as env.LEVEL, secrets.TOKEN, volumes./data, ports.http or health',
        },
      );
    }
    if (Object.keys(rest).length === 0) Reflect.deleteProperty(result, name);
    else Object.assign(result, { [name]: rest });
  }
  return result;
}

function withoutEntry(spec: TaskSpec, name: string, key: string): object | undefined {
  if (name === 'volumes')
    return volumesOf(spec).filter((it) => it.target !== key && it.name !== key);
  if (name === 'mounts') return hostMountsOf(spec).filter(({ target }) => target !== key);
  const map = maps.find((one) => one === name);
  return map && Object.fromEntries(Object.entries(spec[map] ?? {}).filter(([one]) => one !== key));
}
