/** The page that shows the log lines, audit entries and events of one API request. */

import type { RequestEntryView } from '../../../src/client/client.ts';
import { logFieldsText } from '../../../src/lib/log-line.ts';
import { useEndpoint } from '../../api/live.ts';
import { navigate } from '../../api/location.ts';
import { Empty, LoadingOrError } from '../../components/feedback.tsx';
import { type PlainColumn, PlainTable } from '../../components/plain-table.tsx';
import { sanitise, timestamp } from '../../model/format.ts';

/** A search reads the log of every node, so it is not repeated in the background. */
const refreshMs = 24 * 3600 * 1000;

const columns: readonly PlainColumn<RequestEntryView>[] = [
  { title: 'Time', cell: ({ time }) => timestamp(time, Date.now()) },
  { title: 'Source', cell: ({ source }) => source },
  { title: 'Node', cell: ({ node }) => sanitise(node ?? '–') },
  { title: 'Level', cell: ({ level }) => level },
  { title: 'Message', cell: ({ message }) => <b>{sanitise(message)}</b> },
  {
    title: 'Details',
    isLong: true,
    cell: ({ fields: { requestId: _same, ...fields } }) => sanitise(logFieldsText({ fields })),
  },
];

export function RequestPage({ id }: { readonly id: string | undefined }) {
  return (
    <main>
      <div class="title">
        <h1>Request logs</h1>
        <form
          class="buttons"
          onSubmit={(event) => {
            event.preventDefault();
            const wanted = new FormData(event.currentTarget).get('id');
            if (typeof wanted === 'string')
              navigate(`/requests/${encodeURIComponent(wanted.trim())}`);
          }}
        >
          <input
            key={id}
            name="id"
            aria-label="Request ID"
            placeholder="Request ID"
            defaultValue={id}
            required
          />
          <button type="submit">Search</button>
        </form>
      </div>
      {id === undefined ? (
        <Empty title="Enter a request ID">
          Every API response has one in its <code>X-Request-Id</code> header.
        </Empty>
      ) : (
        <Records key={id} id={id} />
      )}
    </main>
  );
}

function Records({ id }: { readonly id: string }) {
  const { data, error } = useEndpoint('GET /requests/:id/logs', { id }, refreshMs);
  if (data.value === null) return <LoadingOrError error={error.value} />;
  const { entries, warnings } = data.value;
  return (
    <>
      {warnings.map((warning) => (
        <p key={warning} class="muted">
          Warning: {sanitise(warning)}
        </p>
      ))}
      <PlainTable
        empty={<Empty title="No records of this request" />}
        label="Request logs"
        columns={columns}
        rows={entries}
        keyOf={(entry) => String(entries.indexOf(entry))}
      />
    </>
  );
}
