//! Table of the statements. One line defines how a statement is parsed, how it is printed, and the form that the help
//! below a mistake shows, so that none of these can differ from another.
//!
//! Fixed words are in quotation marks. A field after them has a name and a type. Of the lines of one type, the first
//! that fits is taken, so a longer line stands before one that is its beginning. A condition after `=>` must hold, too.

use std::fmt;

use super::pieces::*;
use super::words::Words;

/// Makes a type from each table.
macro_rules! language {
    ($($(#[$type_doc:meta])* $type:ident is $name:literal {
        $($(#[$doc:meta])* $variant:ident:
            $($words:literal $($field:ident: $piece:ty)?),+ $(=> $must:expr, $or:literal)?;)+
    })+) => { $(
        $(#[$type_doc])*
        #[derive(Clone, PartialEq, Eq, Debug)]
        pub(crate) enum $type { $($(#[$doc])* $variant { $($($field: $piece,)?)+ },)+ }

        impl Piece for $type {
            const NAME: &str = $name;

            fn forms() -> Vec<String> {
                vec![$(joined(&[$($words.to_owned(), $(<$piece>::NAME.to_owned(),)?)+]),)+]
            }

            fn read(words: &mut Words<'_>) -> Option<Self> {
                $(if let Some(read) = words.attempt(|words| {
                    $(words.phrase($words)?; $(let $field = <$piece>::read(words)?;)?)+
                    $(if $must { Some(()) } else { words.refuse($or) }?;)?
                    Some(Self::$variant { $($($field,)?)+ })
                }) {
                    return Some(read);
                })+
                None
            }

            fn show(&self) -> String {
                match self {
                    $(Self::$variant { $($($field,)?)+ } => joined(&[$($words.to_owned(), $($field.show(),)?)+]),)+
                }
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.show())
            }
        }
    )+ };
}

language! {
    /// Action of a statement. The next statement begins when it is done.
    Action is "STATEMENT" {
        /// Sets the retention of the database from the start on, wherever this stands.
        KeepRows: "keep rows for" retention: Span;
        /// Makes the database in this placement from the start on, wherever this stands.
        KeepRowsIn: "keep rows in" placement: Placement;
        /// The first node is in the first city, the second in the second, and so on in turn, wherever this stands.
        /// Messages between cities take as long as their distance demands.
        NodesAreIn: "nodes are in" cities: List<City, 1, false>;
        /// All nodes run the release before the newest from the start on, wherever this stands.
        BeginOld: "begin with the release before";
        /// This node and those with higher numbers do not start with the others, wherever this stands. `Restart` starts
        /// them.
        BeginWithout: "begin without" first: Numbered<'n'>;
        /// Installs the newest release on nodes. Those that run are started again.
        InstallNew: "install the new release on" of: Nodes;
        /// Installs the release before the newest on nodes. Those that run are started again.
        InstallOld: "install the release before on" of: Nodes;
        /// Has the cluster write the formats of the newest release.
        Upgrade: "upgrade the cluster via" via: Numbered<'r'>, "->" outcomes: OneOf<Outcome>, "" within: Within;
        /// Tells a node to begin a cluster, as `meridian cluster init` does.
        Init: "begin a cluster of" nodes: Count, "nodes at" node: Numbered<'n'>, "->" outcomes: OneOf<Outcome>,
            "" within: Within;
        /// The same with `--if-absent`, for scripts that run again and again.
        InitIfAbsent: "begin a cluster if absent, of" nodes: Count, "nodes at" node: Numbered<'n'>,
            "->" outcomes: OneOf<Outcome>, "" within: Within;
        /// Sends a change and waits for its outcome, or goes on and leaves that to `Await`.
        Change: "" change: Change, "via" via: Numbered<'r'>, "" then: Then;
        Await: "await" name: Name, "->" outcomes: OneOf<Outcome>, "" within: Within;
        /// Sends a change again under the request id that it had.
        Repeat: "repeat" which: Earlier, "via" via: Numbered<'r'>, "->" outcomes: OneOf<Outcome>, "" within: Within;
        /// Writes one row after the other, each a request of its own, with the values 1, 2, 3 and so on, until `Stop`.
        KeepWriting: "keep writing" series: Series, "from" from: DataTime, "via" via: Numbered<'r'>, "as" name: Name;
        /// Ends what keeps writing, waits for what is under way, and demands so many acknowledged rows.
        Stop: "stop" name: Name, "-> at least" acked: Count, "acked";
        /// Reads all rows and compares them with the answers to clients: acknowledged rows must be there, and refused
        /// ones must not.
        ReadEverything: "read everything via" via: Numbered<'r'>, "-> as told" within: Within;
        /// Sends a query and demands one of the answers. With a time, a query that fails is sent again. The first
        /// answer counts.
        Read: "read" question: Question, "via" via: Numbered<'r'>, "->" answers: OneOf<Answer>, "" within: Within;
        /// Demands so many tags and fields in the answer to InfluxQL's `SELECT *`.
        CountColumns: "count the columns of" measurement: Measurement, "via" via: Numbered<'r'>, "->" columns: Count,
            "" within: Within;
        /// Sends a query and goes on without its answer.
        Ask: "ask" question: Question, "via" via: Numbered<'r'>, "as" name: Name;
        /// Drops a query before it is answered.
        Leave: "leave" name: Name;
        /// Cuts a node's power within a millisecond of the end of its next fsync. The statement itself is done at once.
        CrashAfterFsync: "crash" node: Node, "after its next fsync";
        /// Cuts the power: data that was not synced is lost, kept or torn, as the seed draws.
        Crash: "crash" of: Processes;
        /// Ends processes as `kill -9` does: what they wrote stays, and their machines refuse connections.
        Kill: "kill" of: Processes;
        /// Asks nodes to stop in order, as SIGTERM does, and goes on at once.
        Terminate: "terminate" of: Nodes;
        /// Starts processes that are down or halted, with what their disks have.
        Restart: "restart" of: Processes;
        /// Starts a node for the first time. The cluster begins without it, and without all nodes after it.
        Start: "start" node: Numbered<'n'>, "in" city: City;
        /// Holds all messages to and from processes until `Resume`, as if the processes stood still.
        Pause: "pause" of: Processes;
        Resume: "resume" of: Processes;
        /// Begins to move the copy of a shard from one node to another.
        MoveCopy: "move" shard: Numbered<'s'>, "from" from: Node, "to" to: Node;
        /// Moves processes to a city. From here on, messages between cities take as long as their distance demands.
        Move: "move" of: Processes, "to" city: City;
        /// Cuts links in both directions.
        Cut: "cut" here: Processes, "from" there: Far;
        /// Cuts links in one direction: nothing passes from here to there, and everything from there to here.
        CutOneWay: "cut" here: Processes, "to" there: Far;
        /// Holds all messages in both directions. None is lost: they arrive after `Heal`.
        Hold: "hold" here: Processes, "from" there: Far;
        /// Cuts the way back from a router: requests reach it, but its answers reach no client.
        LoseAnswers: "lose the answers of" router: Numbered<'r'>;
        /// Ends the effects of the four statements above.
        Heal: "heal";
        /// Cuts the power of all nodes in a city.
        Lose: "lose" city: City;
        /// Fills the disk, so that no further byte fits.
        FillDisk: "fill the disk of" of: Nodes;
        FreeDisk: "free the disk of" of: Nodes;
        /// Makes fsyncs lie: data that is synced from here on is lost in a `Crash`.
        Lie: "lie about the fsyncs of" of: Nodes;
        /// For nodes that commit different entries, because a disk has broken the assumptions of Raft.
        Exempt: "exempt" of: Nodes, "from the invariants";
        /// Deletes everything on the disk. The node must be down.
        WipeDisk: "wipe the disk of" of: Nodes;
        /// Kills a node, and starts one with an empty directory and without `--join` at its address.
        LendAddress: "lend the address of" node: Node;
        /// Makes that one a cluster of its own, whose shards and database have the same ids.
        BeginOther: "begin another cluster at" node: Node;
        /// Kills it, and starts the original node again.
        ReturnAddress: "return the address of" node: Node;
        /// Flips a bit in a file of rows.
        DamageBlock: "damage a block of" of: Nodes;
        /// Flips a bit of the log, in a part that later commits say was durable. The node must be down.
        DamageLog: "damage the log of" of: Nodes;
        /// Makes one fsync fail. The data that it should have made durable is not.
        FailFsync: "fail the next fsync of" of: Nodes;
        /// Makes everything that writes files wait this much longer, until the next such line.
        SlowDisk: "slow the disk of" of: Nodes, "by" by: Span;
        /// Slows queries that read more than one series of a shard: they wait this long for each further series.
        SlowLongReads: "slow the long reads of" of: Nodes, "by" by: Span;
        /// Sets wall clocks ahead of the true time. Other clocks stay right.
        SetClockAhead: "set the clock of" of: Processes, "ahead by" by: Span;
        SetClockBehind: "set the clock of" of: Processes, "behind by" by: Span;
        SetClockRight: "set the clock of" of: Processes, "right";
        /// Asks a node to take over a shard. A condition can then check whether it leads.
        Hand: "hand the lead of" shard: Numbered<'s'>, "to" to: Node;
        /// Keeps a node from leading for an hour, as `meridian cluster drain` does.
        Drain: "drain" node: Node;
        /// Lets a drained node lead again.
        Undrain: "undrain" node: Node;
        /// Has nodes leave the cluster for ever, as `meridian cluster remove` does.
        Remove: "remove" of: Nodes, "->" outcomes: OneOf<Outcome>, "" within: Within;
        /// Gives a lost node up, as `meridian cluster replace` does.
        Replace: "replace" node: Node, "->" outcomes: OneOf<Outcome>, "" within: Within;
        /// Makes a placement by its file, as `meridian placement apply` does.
        Apply: "apply" placement: Placement, "->" outcomes: OneOf<Outcome>, "" within: Within;
        /// Changes how many copies the shards of the default placement have.
        WantCopies: "want" copies: Count, "copies ->" outcomes: OneOf<Outcome>, "" within: Within;
        /// Changes where the copies of these shards are. Leaders should be in the first city, else in the second.
        WantCopiesIn: "want copies in" cities: List<City, 1, false>, "->" outcomes: OneOf<Outcome>, "" within: Within;
        /// Lets nodes stay that were to leave.
        Keep: "keep" of: Nodes, "in the cluster";
        /// Waits until nodes have written what they have in memory into files, as they do by themselves.
        Flush: "flush" of: Nodes;
        /// Waits for a condition, for as long as a healed cluster may take to settle.
        WaitUntil: "wait until" condition: Condition;
        Wait: "wait" span: Span;
        /// Demands a condition at once, or within a time.
        Expect: "expect" condition: Condition, "" within: Within;
    }

    /// A change of rows, which is one request.
    Change is "CHANGE" {
        /// Rows a second apart with the values 1, 2, 3 and so on: in one series, or in several where no tags are named.
        WriteRows: "write" rows: Rows, "rows of" series: Series, "from" from: DataTime;
        /// One row with the integer field `value`.
        Write: "write" series: Series, "" value: Value, "at" at: DataTime;
        /// Deletes all rows in the range, of all series that have these tags.
        Delete: "delete" series: Series, "" range: Range;
        DropMeasurement: "drop the measurement" measurement: Measurement;
        /// Makes a new retention policy the default. To clients, the rows of the story's one measurement are then gone.
        NewDefault: "start a default policy without" measurement: Measurement;
    }

    /// Half-open, never empty.
    Range is "from TIME to TIME" {
        Between: "from" from: DataTime, "to" to: DataTime => from < to, "a later time";
    }

    /// A measurement and tags.
    Series is "SERIES" {
        Of: "" measurement: Measurement, "" tags: List<Tag, 0, false>;
    }

    Then is "(-> OUTCOME [or OUTCOME] [within SPAN] | as NAME)" {
        /// With a time, the change is sent again under its request id until it has one of the outcomes.
        Expect: "->" outcomes: OneOf<Outcome>, "" within: Within;
        /// Sends the change once, and does not wait for its outcome.
        Later: "as" name: Name;
    }

    Earlier is "(NAME | the last write)" {
        LastWrite: "the last write";
        Named: "" name: Name;
    }

    /// Outcome that a client gets. A timeout is unknown, never refused.
    Outcome is "OUTCOME [or OUTCOME]" {
        Acked: "acked";
        /// Certainly not applied.
        Refused: "refused" why: Why;
        Unknown: "unknown";
    }

    /// A code or a kind of `docs/reference/errors.md`.
    Why is "[CODE | KIND]" {
        Fix: "Fix";
        NotFound: "NotFound";
        Exists: "Exists";
        NotAllowed: "NotAllowed";
        Retry: "Retry";
        Overloaded: "Overloaded";
        Code: "" code: RefusalCode;
        Whatever: "";
    }

    Question is "(SERIES at TIME | (count | sum) of SERIES [from TIME to TIME])" {
        /// Number of rows of all series with these tags.
        Count: "count of" series: Series, "" when: When;
        Sum: "sum of" series: Series, "" when: When;
        Value: "" series: Series, "at" at: DataTime;
    }

    When is "[from TIME to TIME]" {
        Within: "" range: Range;
        Always: "";
    }

    Answer is "ANSWER [or ANSWER]" {
        None: "none";
        /// The query fails, by a refusal or a timeout.
        Error: "error";
        Number: "" number: Number;
    }

    Within is "[within SPAN]" {
        Span: "within" span: Span;
        AtOnce: "";
    }

    /// A storage node.
    Node is "NODE" {
        Number: "" number: Numbered<'n'>;
        /// The node that leads. The statement begins once there is one.
        Leader: "the leader of" place: Place;
        /// Of the running nodes that hold the place and do not lead it, the one with the lowest number.
        Follower: "a follower of" place: Place;
        /// Of the running nodes without a copy of the place, the one with the lowest number.
        Without: "a node without" place: Place;
        /// The node that the nearest line above calls leader or follower, or that it says has no copy.
        LastCalled: "that node";
    }

    Nodes is "NODES" {
        EveryNode: "every node";
        These: "" these: List<Node, 1, false>;
    }

    Process is "PROCESS" {
        Node: "" node: Node;
        Router: "" router: Numbered<'r'>;
    }

    Processes is "PROCESSES" {
        EveryNode: "every node";
        These: "" these: List<Process, 1, false>;
    }

    /// The other side of a fault.
    Far is "(PROCESSES | the rest)" {
        /// All nodes and routers that the line does not name.
        TheRest: "the rest";
        These: "" these: Processes;
    }

    /// A Raft group, named by something that it holds.
    Place is "PLACE" {
        Shard: "" shard: Numbered<'s'>;
        Catalogue: "the catalogue";
        /// The shard that owns the series.
        Owner: "" series: Series;
    }

    /// A condition that can be seen from outside.
    Condition is "CONDITION" {
        /// The replicas of each shard have equal hashes at one entry, and none is missing.
        ReplicasAlike: "all replicas are alike";
        /// A metric without labels, as the process serves it.
        Metric: "metric" name: Name, "of" process: Process, "=" number: Count;
        LeadsNothing: "" node: Node, "leads nothing";
        HasCopy: "" node: Node, "has a copy of" place: Place;
        HasNoCopy: "" node: Node, "has no copy of" place: Place;
        Leads: "" node: Node, "leads" place: Place;
        /// The cluster does not know the node any more.
        IsForgotten: "" node: Node, "is forgotten";
        Is: "" process: Process, "is" state: State;
        /// The last committed membership has so many voters. A joint one has those from before and after a change.
        HasVoters: "" place: Place, "has" voters: Count, "voters";
        HasLeader: "" place: Place, "has a leader";
        /// There is one leader all the time, and no election.
        KeepsLeader: "" place: Place, "keeps its leader for" span: Span;
    }

    State is "(running | down | halted)" {
        Running: "running";
        /// The story crashed it.
        Down: "down";
        /// It ended by itself, because of its own disk.
        Halted: "halted";
    }
}
