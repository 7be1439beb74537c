/** The Certificates section of the Services page. */

import { type Signal, useSignal } from '@preact/signals';
import { request } from '../../api/api.ts';
import { isAdmin } from '../../api/identity.ts';
import { useEndpoint } from '../../api/live.ts';
import { textOf } from '../../api/text-file.ts';
import { Confirm, DialogButton, RemoveButton } from '../../components/dialog.tsx';
import { Field, TextField } from '../../components/form.tsx';
import { PlainTable } from '../../components/plain-table.tsx';
import { sanitise, until } from '../../model/format.ts';

/** TLS certificates that gateways serve for custom domains, as in `muster certificates`. */
export function Certificates() {
  const { data, refresh } = useEndpoint('GET /certificates');
  if (data.value === null) return null;
  return (
    <>
      <div class="title second">
        <h2>Certificates</h2>
        {isAdmin() && (
          <DialogButton label="Upload certificate…" onClosed={refresh}>
            {(onClose) => <NewCertificate onClose={onClose} />}
          </DialogButton>
        )}
      </div>
      <PlainTable
        label="Certificates"
        rows={data.value}
        keyOf={({ name }) => name}
        columns={[
          { title: 'Name', cell: ({ name }) => name },
          { title: 'Hostnames', cell: ({ hosts }) => sanitise(hosts.join(', ')) },
          { title: 'Expires', cell: (row) => until(row.valid_until, Date.now()) },
          { title: 'Issuer', cell: ({ issuer }) => sanitise(issuer) },
        ]}
        actions={({ name }) =>
          isAdmin() && (
            <RemoveButton
              name={name}
              remove={() => request('DELETE /certificates/:id', { id: name }).then(refresh)}
            >
              <p>New connections to its hostnames will use certificates from the cluster CA.</p>
            </RemoveButton>
          )
        }
        empty={
          <p class="muted">
            No custom certificates. Hostnames such as web.local use the cluster CA. Upload a
            certificate to use your own domain.
          </p>
        }
      />
    </>
  );
}

/** The dialog that uploads a certificate and its private key. */
function NewCertificate({ onClose }: { readonly onClose: () => void }) {
  const name = useSignal('');
  const certificate = useSignal<File | null>(null);
  const key = useSignal<File | null>(null);
  return (
    <Confirm
      title="Upload certificate"
      action="Upload"
      cancel="Cancel"
      onClose={onClose}
      onConfirm={async () => {
        const certificatePem = certificate.value ? await textOf(certificate.value) : '';
        const keyPem = key.value ? await textOf(key.value) : '';
        const input = { name: name.value, certificate_pem: certificatePem, key_pem: keyPem };
        await request('POST /certificates', input);
      }}
    >
      <TextField
        label="Name"
        name="name"
        value={name}
        hint="A name to identify the certificate, e.g. home"
      />
      <FileField
        label="Certificate"
        name="certificate_pem"
        value={certificate}
        hint="PEM file with the full chain, e.g. fullchain.pem"
      />
      <FileField label="Private key" name="key_pem" value={key} hint="PEM file, e.g. privkey.pem" />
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
