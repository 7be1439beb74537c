/** The address of a service in the console. */
import type { ServiceView } from '../../src/client/client.ts';

/** Returns the URL of a service's panel, or of its project's page. */
export function serviceHref({ name, project }: ServiceView): string {
  return project === null ? `/services/${name}` : `/projects/${project}`;
}
