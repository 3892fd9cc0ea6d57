// The recovery points of a workload.

import { Alert } from "@patternfly/react-core";
import { type ReactNode, useEffect, useRef } from "react";
import { Link, useSearchParams } from "react-router";
import type { Schema } from "../api/client";
import { useDeletedGroups, usePoints } from "../api/points";
import { PointActions } from "../dialogs/PointSchedule";
import { RestoreButton } from "../dialogs/RestoreButton";
import { TestButton } from "../dialogs/TestButton";
import { byName, Listing } from "../parts/Listing";
import { Failure, Sentences } from "../parts/Message";
import { Section } from "../parts/Screen";
import { Ago } from "../parts/Time";
import { pageOf } from "../subjects";
import { moment, pointTime } from "../units";

export function Points({ of }: { of: Schema["Group"] | Schema["Instance"] | Schema["Application"] }) {
  return <PointSection title="Recovery points" id={of.id} subject={"action" in of ? undefined : of} />;
}

/** A deleted group has no page of its own. */
export function PointsOfDeletedGroups({ zone }: { zone: Schema["Zone"] }) {
  return useDeletedGroups(zone.name).data?.map((name) => (
    <PointSection
      key={name}
      title={`Deleted group ${name} in ${zone.name}`}
      id={`protectiongroups/${zone.namespace}/${name}`}
    />
  ));
}

interface Props {
  id: string;
  /** Absent if it takes no points: a deleted group, or an application of Ramen. */
  subject?: Schema["Group"] | Schema["Instance"];
}

function PointSection({ title, id, subject }: Props & { title: string }) {
  const { data, error } = usePoints(id);
  const notes = data ? [data.schedule, ...data.warnings, data.stopped ? null : data.message] : [];
  const messages = notes.filter((text) => text !== null);
  return (
    <Section title={title}>
      {!data && <Failure error={error} />}
      {data?.stopped && data.message && (
        <Alert isInline variant="warning" component="h3" title="Recovery points have stopped">
          <Sentences of={[data.message]} />
        </Alert>
      )}
      {messages.length > 0 && <Sentences of={messages} />}
      {data && subject && <PointActions subject={subject} schedule={data.schedule} />}
      {data && data.points.length > 0 && <PointList id={id} subject={subject} found={data} />}
    </Section>
  );
}

function PointList({ id, subject, found }: Props & { found: Schema["RecoveryPoints"] }) {
  const reason = (point: Schema["Point"]) => (found.onDemand.includes(point.name) ? "OnDemand" : point.reason);
  const notes = (point: Schema["Point"]) => (
    <Sentences of={found.notes.filter((note) => note.points.includes(point.name)).map((note) => note.message)} />
  );
  const [query] = useSearchParams();
  const wanted = query.get("point");
  const linked = found.points.filter((point) => point.name === wanted);
  const list = (
    <Listing
      of="recovery points"
      perPage={10}
      rows={wanted ? linked : found.points}
      hint={wanted && `Point ${wanted} is not listed. It may have expired.`}
      id={byName}
      text={(point) => [moment(pointTime(point)), reason(point)]}
      columns={{
        Point: byName,
        Time: (point) => moment(pointTime(point)),
        Site: (point) => point.site,
        Reason: (point) => (point.partial ? `${reason(point)} (partial)` : reason(point)),
        "One moment": (point) => (point.oneMoment ? "Yes" : "No"),
        Verified: (point) => <Ago time={point.verifiedAt ?? null} otherwise="No" />,
        ...(found.notes.length > 0 && { Notes: notes }),
        Actions: (point) => (
          <div className="actions">
            {subject && <TestButton isSmall subject={subject} point={point} />}
            <RestoreButton id={id} subject={subject} point={point} formerVms={found.formerVms} />
          </div>
        ),
      }}
    />
  );
  if (!wanted) return list;
  return (
    <Revealed>
      {list}
      <Link to={{ search: "" }}>Show all points</Link>
    </Revealed>
  );
}

/** It waits for the page to focus its heading, which scrolls to the top. */
function Revealed({ children }: { children: ReactNode }) {
  const element = useRef<HTMLDivElement>(null);
  useEffect(() => {
    const timer = setTimeout(() => element.current?.scrollIntoView({ block: "center" }));
    return () => clearTimeout(timer);
  }, []);
  return <div ref={element}>{children}</div>;
}

/** Links to a point of a workload. The point may have expired, or not be listed yet. */
export function PointLink({ of: id, name }: { of: string; name: string }) {
  const point = usePoints(id).data?.points.find((listed) => listed.name === name);
  return (
    <>
      <Link to={{ pathname: pageOf(id), search: `?point=${name}` }}>{name}</Link>
      {point && <div className="subtle">{moment(pointTime(point))}</div>}
    </>
  );
}
