/** The address of a service in the console. */

/** Returns the URL of a service's panel, or of its project's page. */
export function serviceHref(service: {
  readonly name: string;
  readonly project: string | null;
}): string {
  return service.project === null ? `/services/${service.name}` : `/projects/${service.project}`;
}
