/** API schema and endpoints for volumes and caches. */
import { nullable, Time, Type, type Wire } from '../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  namedObject,
  refTo,
} from '../../platform/http/api/endpoint.ts';

export const Volume = namedObject('Volume', {
  name: Type.String({
    description: 'for a cache, includes the account and node: `user:ann/pip@nas`',
  }),
  is_cache: Type.Boolean({
    description: 'whether this is a per-account cache created by `--cache`',
  }),
  node: nullable(
    Type.String({ description: 'node that holds the data; null if that node was removed' }),
  ),
  is_reachable: Type.Boolean({ description: 'whether that node is online' }),
  owner: Type.String({
    description:
      'owner of the first task that used the volume; only that account and operators can use the volume',
  }),
  used_by: Type.Array(Type.String(), {
    description: 'services and active tasks that use the volume; at most 10',
  }),
  created_at: Time,
});
export type VolumeView = Wire<typeof Volume>;

export const volumes = defineEndpoints('services', {
  list: endpoint({
    route: 'GET /volumes',
    summary: 'List volumes and caches',
    role: 'viewer',
    output: Type.Array(refTo(Volume)),
  }),
  remove: endpoint({
    route: 'DELETE /volumes/:id',
    summary: 'Remove a volume or cache and its files, by name',
    description: 'Fails while the volume is in use or its node is offline.',
    role: 'owner',
    input: { id: Id },
    output: refTo(Volume),
    audit: ({ id }) => ({ action: 'volume.remove', subject: id }),
  }),
});
