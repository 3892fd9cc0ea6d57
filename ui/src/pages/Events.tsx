import { useState } from "react";
import { useSearchParams } from "react-router";
import { useBoard } from "../api/board";
import { Tick } from "../parts/Field";
import { byId, Listing } from "../parts/Listing";
import { Message } from "../parts/Message";
import { Screen, Section } from "../parts/Screen";
import { Ago } from "../parts/Time";
import { State } from "../parts/Verdict";
import { newestFirst } from "../subjects";
import { concerns, Findings } from "../tables/Findings";

export function Events() {
  const [warnings, setWarnings] = useState(false);
  const about = useSearchParams()[0].get("about");
  const events = useBoard().events.filter(
    (event) => (event.warning || !warnings) && (!about || concerns(event, about)),
  );
  return (
    <Screen
      title={about ? `Events of ${about}` : "Events"}
      about="The 300 most recent events on the hub. Kubernetes keeps an event for about an hour."
      actions={<Tick label="Only warnings" value={warnings} onChange={setWarnings} />}
    >
      <Findings of={about} />
      <Section title="Recent events">
        <Listing
          of="events"
          rows={newestFirst(events, (event) => event.time)}
          id={byId}
          text={(event) => [event.reason, event.object, event.message]}
          columns={{
            When: (event) => <Ago time={event.time} />,
            Reason: (event) =>
              event.warning ? <State verdict={{ health: "warning", state: event.reason }} /> : event.reason,
            Object: (event) => event.object,
            Message: (event) => <Message text={event.message} />,
          }}
        />
      </Section>
    </Screen>
  );
}
