/** API schemas and endpoints for image updates. */

import { scheduleFields } from '../../../core/tasks/schedules/api.ts';
import { nullable, Time, Type, type Wire } from '../../../lib/schema.ts';
import { defineEndpoints, endpoint } from '../../../platform/http/api/endpoint.ts';

const ImageUpdates = Type.Object({
  images: Type.Array(
    Type.Object({
      service: Type.String(),
      project: nullable(Type.String()),
      image: Type.String(),
      state: Type.Enum(['outdated', 'current', 'unknown']),
      reason: nullable(Type.String({ description: 'why the state is unknown' })),
      digest: nullable(Type.String()),
      latest_digest: nullable(Type.String()),
      checked_at: nullable(Time),
    }),
    { description: 'the services that the caller manages, and whose image is a tag in a registry' },
  ),
  schedule: nullable(
    Type.Object({ cron: Type.String(), zone: Type.String(), next_at: nullable(Time) }),
  ),
});
export type ImageUpdatesView = Wire<typeof ImageUpdates>;

export const imageUpdates = defineEndpoints('services', {
  list: endpoint({
    route: 'GET /image-updates',
    summary: 'Show which images had an update at the last check',
    role: 'viewer',
    output: ImageUpdates,
  }),
  check: endpoint({
    route: 'POST /image-updates/check',
    summary: 'Look up the tags of the images in their registries',
    description:
      'Updates no service. Lookups that take more than 20 seconds in total continue after the response.',
    role: 'owner',
    output: ImageUpdates,
  }),
  schedule: endpoint({
    route: 'POST /image-updates/schedule',
    summary: 'Check the images of all services on a schedule, or with a null `cron`, stop doing so',
    role: 'admin',
    input: { cron: nullable(scheduleFields.cron), zone: scheduleFields.zone },
    output: ImageUpdates,
    audit: ({ cron }) => ({
      action: 'image_updates.schedule',
      subject: 'cluster',
      details: cron ?? 'off',
    }),
  }),
});
