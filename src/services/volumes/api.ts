import { nullable, Time, Type, type Wire } from '../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  namedObject,
  refTo,
} from '../../platform/http/api/endpoint.ts';

export const Volume = namedObject('Volume', {
  name: Type.String({ description: 'of a cache with whose it is and where: `user:ann/pip@nas`' }),
  is_cache: Type.Boolean({
    description: 'what `--cache` of the tasks of an account finds again',
  }),
  node: nullable(Type.String({ description: 'where it is; null: a node that was removed' })),
  is_reachable: Type.Boolean({ description: 'is that node online?' }),
  owner: Type.String({ description: 'whose task was the first; they and operators may use it' }),
  used_by: Type.Array(Type.String(), {
    description: 'services, and tasks that have not ended: at most ten',
  }),
  created_at: Time,
});
export type VolumeView = Wire<typeof Volume>;

export const volumes = defineEndpoints('services', {
  list: endpoint({
    route: 'GET /volumes',
    summary: 'List volumes and caches: folders that outlive the tasks which use them',
    role: 'viewer',
    output: Type.Array(refTo(Volume)),
  }),
  remove: endpoint({
    route: 'DELETE /volumes/:id',
    summary: 'Delete a volume or cache with its files, by its name',
    description: 'Not while something uses it, and not while its node is away.',
    role: 'submitter of it',
    input: { id: Id },
    output: refTo(Volume),
    audit: ({ id }) => ({ action: 'volume.remove', subject: id }),
  }),
});
