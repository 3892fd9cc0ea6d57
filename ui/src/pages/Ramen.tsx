import { Link } from "react-router";
import { useBoard } from "../api/board";
import type { Schema } from "../api/client";
import { Offers } from "../dialogs/ActionButton";
import { TestButton } from "../dialogs/TestButton";
import { Conditions, Missing, Screen, Section, useNamed } from "../parts/Screen";
import { State } from "../parts/Verdict";
import { worstFirst } from "../subjects";
import { OperationsOf } from "../tables/OperationList";
import { Points } from "../tables/Points";
import { Readiness } from "../tables/Readiness";
import { Subjects, Summary } from "../tables/Subjects";
import { count, few } from "../units";

const requested = (row: Schema["Application"]) => (row.action ? `${row.action} to ${row.target}` : null);
const path = (row: Schema["Application"]) => `${row.namespace}/${row.name}`;

export function Ramen() {
  const { globalGroups, applications, operations } = useBoard();
  const step = (row: Schema["Application"]) =>
    row.action && (
      <>
        <Link to={`/operations/${row.id}`}>{requested(row)}</Link>
        <div className="subtle">{operations.find(({ id }) => id === row.id)?.verdict.state}</div>
      </>
    );
  return (
    <Screen
      title="Groups and applications"
      about="Applications that share a storage replication group fail over or relocate together, once all of them request the same action."
    >
      {worstFirst(globalGroups).map((group) => (
        <GlobalGroup key={group.id} group={group} />
      ))}
      <Section title="Applications">
        <Subjects
          of="applications"
          rows={applications}
          hint="A DRPlacementControl on the hub protects one application."
          more={{ "Requested action": step }}
        />
      </Section>
    </Screen>
  );
}

/** Which members wait for which, and a button that ends the wait. */
function GlobalGroup({ group }: { group: Schema["GlobalGroup"] }) {
  const { applications } = useBoard();
  const refused = applications.filter((row) => row.refusedBy === group.id);
  const box = (camp: Schema["Camp"]) => (
    <div key={camp.wish} className={camp.waiting ? "camp warning" : "camp"}>
      <strong>{camp.wish}</strong>
      <div>{few(camp.members)}</div>
      <div className="subtle">{count(camp.members.length, "application")}</div>
    </div>
  );
  const waiting = group.camps.filter((camp) => camp.waiting);
  return (
    <Section title={group.id}>
      <div>
        <State verdict={group.verdict} />
      </div>
      {waiting.length === 0 && <div className="camps">{group.camps.map(box)}</div>}
      {waiting.map((camp) => {
        const others = group.camps.filter((other) => other.wish !== camp.wish);
        return (
          <div key={camp.wish} className="camps">
            {box(camp)}
            <span>
              {others.length ? "waits for →" : "All members agree, but one is not ready. Its row shows the cause."}
            </span>
            {others.map(box)}
          </div>
        );
      })}
      <div className="actions">
        <Offers of={{ id: `globalgroups/${group.id}` }} />
      </div>
      {refused.length > 0 && (
        <p>Not admitted, because the group runs on the other cluster: {few(refused.map(path))}.</p>
      )}
    </Section>
  );
}

export function ApplicationPage() {
  const { applications, globalGroups } = useBoard();
  const application = useNamed(applications);
  if (!application) return <Missing what="application" />;
  const group = globalGroups.find(({ id }) => id === (application.group ?? application.refusedBy));
  return (
    <Screen
      title={application.name}
      about={`DRPlacementControl in ${application.namespace}`}
      actions={
        <>
          <Offers of={application} />
          <TestButton subject={application} />
        </>
      }
    >
      <Summary
        of={application}
        more={{
          Protects: application.contents,
          "Requested action": requested(application),
        }}
      />
      {group && <GlobalGroup group={group} />}
      <Readiness of={application} />
      <Points of={application} />
      <OperationsOf subject={application.id} />
      <Conditions of={application.conditions} />
    </Screen>
  );
}
