/** The form field for the request rate limit of an API key or account. */
import type { Signal } from '@preact/signals';
import { TextField } from '../../components/form.tsx';

export function RateLimitField({ value }: { readonly value: Signal<string> }) {
  return (
    <TextField
      label="Max. requests per minute"
      name="requests_per_minute"
      value={value}
      required={false}
      numeric="whole"
      hint="Further requests are rejected with HTTP 429. Leave empty for no limit."
    />
  );
}
