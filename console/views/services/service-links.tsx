/** Links to the addresses of a service. */
import type { ServiceView } from '../../../src/client/client.ts';

/** A link to a service's URL, or a dash. */
export function ServiceLink({ url }: { readonly url: string | null }) {
  if (url === null) return <>–</>;
  return (
    <a href={url} target="_blank" rel="noreferrer">
      {url.replace(/^https?:\/\//, '')}
    </a>
  );
}

/** The URL, and the address that works without DNS. Only the address of a web service is a link. */
export function ServiceAddresses({
  service: { url, address, auth },
}: {
  readonly service: ServiceView;
}) {
  if (url === null && address === undefined) return <>–</>;
  return (
    <span class="addresses">
      {url && <ServiceLink url={url} />}{' '}
      {address &&
        (url ? (
          <ServiceLink url={address.startsWith('http://') ? address : `http://${address}`} />
        ) : (
          <span>{address}</span>
        ))}{' '}
      {url && <span class="muted">{auth ? '(sign-in)' : '(no sign-in)'}</span>}
    </span>
  );
}
