// The conditions that are not healthy. The back end decides which those are.

import { Link } from "react-router";
import { useBoard } from "../api/board";
import type { Schema } from "../api/client";
import { byId, Listing } from "../parts/Listing";
import { Message } from "../parts/Message";
import { Section } from "../parts/Screen";
import { Age } from "../parts/Time";
import { pageOf, subjects } from "../subjects";

/** Whether a row is of the object with this id or `namespace/name`, or of a part of that. */
export const concerns = (row: { about: string[] }, of: string) =>
  row.about.some((id) => id === of || id.endsWith(`/${of}`));

function Subject({ finding }: { finding: Schema["Finding"] }) {
  const page = finding.about.map(pageOf).find(Boolean);
  return (
    <>
      {page ? (
        <Link to={page} className="name">
          {finding.name}
        </Link>
      ) : (
        finding.name
      )}
      <div className="subtle">{finding.kind}</div>
    </>
  );
}

/** A row for each object, those of clusters first. Nothing while all is well. `of` narrows it to a workload and its clusters. */
export function Findings({ of }: { of?: string | null }) {
  const board = useBoard();
  const own = subjects(board).filter(({ id }) => of && concerns({ about: [id] }, of));
  const wanted = of && [of, ...own.map(({ pair }) => pair)];
  const objects = new Map<string, { id: string; first: Schema["Finding"]; all: Schema["Finding"][] }>();
  for (const finding of board.findings.toSorted((a, b) => (a.id < b.id ? -1 : 1))) {
    if (wanted && !wanted.some((id) => concerns(finding, id))) continue;
    const [id = ""] = finding.about;
    const row = objects.get(id) ?? { id, first: finding, all: [] };
    row.all.push(finding);
    objects.set(id, row);
  }
  const ofClusters = (finding: Schema["Finding"]) => Number(board.pairs.some(({ id }) => concerns(finding, id)));
  const rows = [...objects.values()].sort((a, b) => ofClusters(b.first) - ofClusters(a.first));
  return (
    rows.length > 0 && (
      <Section title="Current problems">
        <Listing
          of="problems"
          perPage={5}
          rows={rows}
          id={byId}
          text={({ all }) => all.flatMap(({ condition, message }) => [condition, message])}
          columns={{
            Object: ({ first }) => <Subject finding={first} />,
            "Conditions that are not healthy": ({ all }) =>
              all.map(({ id, condition, since, message }) => (
                <div key={id}>
                  <strong>{condition}</strong>{" "}
                  <span className="subtle unbroken">
                    for <Age of={since} />
                  </span>
                  : <Message text={message} />
                </div>
              )),
          }}
        />
      </Section>
    )
  );
}
