// A table of any length: only one page of it is rendered.

import { EmptyState, EmptyStateBody, Pagination, SearchInput } from "@patternfly/react-core";
import { Table, Tbody, Td, Th, Thead, Tr } from "@patternfly/react-table";
import { type ReactNode, useState } from "react";
import { useGaps } from "../api/board";

interface Props<T> {
  /** What the rows are, in the plural. */
  of: string;
  rows: T[];
  /** A cell for each heading. The first names the row. */
  columns: Record<string, (row: T) => ReactNode>;
  /** Unique for each row. */
  id: (row: T) => string;
  /** What the filter looks at, beside the id. */
  text?: (row: T) => unknown[];
  /** What to do about an empty list. */
  hint?: ReactNode;
  perPage?: number;
}

export function Listing<T>({ of, rows, columns, id, text, hint, perPage = 20 }: Props<T>) {
  const [filter, setFilter] = useState("");
  const [wanted, setPage] = useState(1);
  const words = filter.toLowerCase().split(" ").filter(Boolean);
  const matches = (row: T) => {
    const all = [id(row), ...(text?.(row) ?? [])].join(" ").toLowerCase();
    return words.every((word) => all.includes(word));
  };
  const found = words.length ? rows.filter(matches) : rows;
  const page = Math.min(wanted, Math.ceil(found.length / perPage)) || 1;
  if (rows.length === 0) return <Nothing of={of} hint={hint} />;
  return (
    <>
      {(rows.length > perPage || filter) && (
        <div className="listing-tools">
          <SearchInput
            aria-label={`Filter the ${of}`}
            placeholder="Filter"
            value={filter}
            onChange={(_, typed) => setFilter(typed)}
            onClear={() => setFilter("")}
          />
          <span className="subtle count">
            {Math.min((page - 1) * perPage + 1, found.length)}–{Math.min(page * perPage, found.length)} of{" "}
            {found.length}
          </span>
          <Pagination
            isCompact
            itemCount={found.length}
            page={page}
            perPage={perPage}
            perPageOptions={[]}
            onSetPage={(_, next) => setPage(next)}
            titles={{ paginationAriaLabel: `Pages of ${of}` }}
          />
        </div>
      )}
      <Table aria-label={of} role="table" variant="compact" isPlain>
        <Thead>
          <Tr>
            {Object.keys(columns).map((heading) => (
              <Th key={heading} modifier="nowrap">
                {heading}
              </Th>
            ))}
          </Tr>
        </Thead>
        <Tbody>
          {found.slice((page - 1) * perPage, page * perPage).map((row) => (
            <Tr key={id(row)}>
              {Object.entries(columns).map(([heading, cell]) => (
                <Td key={heading} dataLabel={heading}>
                  <div>{cell(row) ?? "–"}</div>
                </Td>
              ))}
            </Tr>
          ))}
        </Tbody>
      </Table>
      {found.length === 0 && <p className="subtle">Nothing matches the filter.</p>}
    </>
  );
}

/** That nothing is shown means that there is nothing only if everything could be read. */
function Nothing({ of, hint }: { of: string; hint?: ReactNode }) {
  const blind = useGaps().length > 0;
  return (
    <EmptyState variant="xs" headingLevel="h2" titleText={blind ? `No ${of} can be shown` : `No ${of}`}>
      <EmptyStateBody>
        {blind ? "Some may exist. The notice above explains what the console cannot read." : hint}
      </EmptyStateBody>
    </EmptyState>
  );
}

export const byId = (row: { id: string }) => row.id;
export const byName = (row: { name: string }) => row.name;
