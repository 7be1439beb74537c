import { type Signal, useSignal } from '@preact/signals';
import { request } from '../api/api.ts';
import { useEndpoint } from '../api/live.ts';
import { Confirm, Opener, Remove } from '../parts/dialog.tsx';
import { Field, TextField } from '../parts/form.tsx';
import { PlainTable } from '../parts/plain-table.tsx';
import { until, visible } from '../pure/format.ts';

/** What gateways show for names of one's own domain, as `muster certificates` has it. */
export function Certificates() {
  const { data, refresh } = useEndpoint('GET /certificates');
  if (data.value === null) return null;
  return (
    <>
      <div class="title second">
        <h2>Certificates</h2>
        <Opener label="Bring one…" onClosed={refresh}>
          {(onClose) => <NewCertificate onClose={onClose} />}
        </Opener>
      </div>
      <PlainTable
        label="Certificates"
        rows={data.value}
        keyOf={({ name }) => name}
        columns={[
          { title: 'Name', cell: ({ name }) => name },
          { title: 'For', cell: ({ hosts }) => visible(hosts.join(', ')) },
          { title: 'Ends', cell: (one) => until(one.valid_until, Date.now()) },
          { title: 'Issuer', cell: ({ issuer }) => visible(issuer) },
        ]}
        actions={({ name }) => (
          <Remove
            name={name}
            remove={() => request('DELETE /certificates/:id', { id: name }).then(refresh)}
          >
            <p>
              From the next connection on, its names are opened with a certificate of the cluster.
            </p>
          </Remove>
        )}
        empty={
          <p class="muted">
            Names such as web.local have certificates of the cluster. For a domain of your own,
            bring one.
          </p>
        }
      />
    </>
  );
}

/** Asks for a certificate and its key. */
function NewCertificate({ onClose }: { readonly onClose: () => void }) {
  const name = useSignal('');
  const certificate = useSignal<File | null>(null);
  const key = useSignal<File | null>(null);
  return (
    <Confirm
      title="Bring a certificate"
      action="Use it"
      cancel="Cancel"
      onClose={onClose}
      onConfirm={async () => {
        const [certificatePem = '', keyPem = ''] = [
          await certificate.value?.text(),
          await key.value?.text(),
        ];
        const wanted = { name: name.value, certificate_pem: certificatePem, key_pem: keyPem };
        await request('POST /certificates', wanted);
      }}
    >
      <TextField label="Name" name="name" value={name} hint="What it is called here, e.g. home" />
      <FileField
        label="Certificate"
        name="certificate_pem"
        value={certificate}
        hint="With its issuers: fullchain.pem"
      />
      <FileField label="Its private key" name="key_pem" value={key} hint="privkey.pem" />
    </Confirm>
  );
}

function FileField({
  value,
  ...field
}: {
  readonly label: string;
  readonly name: string;
  readonly value: Signal<File | null>;
  readonly hint: string;
}) {
  return (
    <Field {...field}>
      {(control) => (
        <input
          {...control}
          required
          type="file"
          onChange={(event) => {
            value.value = event.currentTarget.files?.[0] ?? null;
          }}
        />
      )}
    </Field>
  );
}
