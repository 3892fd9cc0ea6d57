// The conditions that are not healthy. The back end decides which those are.

import { Link } from "react-router";
import { useBoard } from "../api/board";
import type { Schema } from "../api/client";
import { byId, Listing } from "../parts/Listing";
import { Message } from "../parts/Message";
import { Section } from "../parts/Screen";
import { Ago } from "../parts/Time";
import { pageOf } from "../subjects";

/** Whether a row is of the object with this id or `namespace/name`, or of a part of that. */
export const concerns = (row: { about: string[] }, of: string) =>
  row.about.some((id) => id === of || id.endsWith(`/${of}`));

function Subject({ finding }: { finding: Schema["Finding"] }) {
  const page = finding.about.map(pageOf).find(Boolean);
  return (
    <>
      {page ? <Link to={page}>{finding.name}</Link> : finding.name}
      <div className="subtle">{finding.kind}</div>
    </>
  );
}

/** Nothing while all is well. `of` narrows the list. */
export function Findings({ of }: { of?: string | null }) {
  const findings = useBoard().findings.filter((finding) => !of || concerns(finding, of));
  return (
    findings.length > 0 && (
      <Section title="Current problems">
        <Listing
          of="problems"
          perPage={10}
          rows={findings}
          id={byId}
          text={(finding) => [finding.name, finding.condition, finding.message]}
          columns={{
            Object: (finding) => <Subject finding={finding} />,
            Condition: (finding) => finding.condition,
            Since: (finding) => <Ago time={finding.since} />,
            Cause: (finding) => <Message text={finding.message} />,
          }}
        />
      </Section>
    )
  );
}
