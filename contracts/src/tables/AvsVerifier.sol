// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Math} from "@openzeppelin/contracts/utils/math/Math.sol";
import {SafeCast} from "@openzeppelin/contracts/utils/math/SafeCast.sol";

import {ICertificateVerifier, ICertificateVerifierErrors, OperatorSet} from "../interfaces/ICertificateVerifier.sol";
import {IKeySource, IStakeSource} from "../interfaces/IStakeSources.sol";
import {Certificates} from "../libraries/Certificates.sol";
import {MinimalProofs} from "../libraries/MinimalProofs.sol";
import {PhaseDigests} from "../libraries/PhaseDigests.sol";
import {Quorum} from "../libraries/Quorum.sol";
import {ReportDigests} from "../libraries/ReportDigests.sol";
import {RefreshRules} from "./RefreshRules.sol";
import {Member, Snapshots} from "./Snapshots.sol";
import {TableFund} from "./TableFund.sol";

/// @title An AVS's own operator tables, which need no off-chain service
/// @notice On the stake chain, anyone refreshes a table, which holds what EigenLayer records for the operator set: its
/// members' keys, and their slashable shares of its strategies. The AVS decides in EigenLayer whom it admits and which
/// strategies count, and controls nothing else in a table. A strategy that it removes is no longer slashable, even under
/// earlier tables.
/// On any other chain, the owner installs a first table, and a quorum of each table hands over to the next.
/// The two subclasses verify certificates as EigenLayer's verifiers do, and have those of their views that this
/// project's contracts call. They cannot be upgraded.
/// @dev Invariants: a stored table never changes, and expires RefreshRules.LIFETIME after its timestamp. Between two
/// resets, each table is later than the one before. No table is from the future. The stake chain has no resets.
/// On other chains, every table holds the minimum stake, so none keeps its signers from handing over.
abstract contract AvsVerifier is ICertificateVerifierErrors, TableFund {
    using Snapshots for bytes;

    // ── Errors and events ────────────────────────────────────────────────────────────────────────────

    /// @notice Tables are refreshed only on the stake chain, and handed over or reset only on other chains. Send
    /// the call to the verifier on the right chain.
    error WrongChain(uint256 stakeChain);
    /// @notice The operator set does not exist, or has keys of another curve. Call the verifier of the set's curve.
    error WrongCurve(uint8 expected, uint8 actual);
    /// @notice The latest table is still current. Retry when `refreshCause` is not zero.
    error RefreshNotDue();
    /// @notice The table's timestamp is ahead of this chain's clock. Retry later.
    error TableInFuture(uint32 referenceTimestamp);
    /// @notice The certificate does not hand over from this chain's latest table to this snapshot. Collect signatures
    /// under the latest table.
    error OtherHandover();
    /// @notice The threshold for handovers is out of range. Use `lowest` to 10,000 basis points.
    error HandoverThresholdOutOfRange(uint16 lowest, uint16 actual);

    /// @dev A refresh's timestamp is not indexed, so that its simulation at another time has the same topics.
    event TableRefreshed(bytes32 indexed setKey, uint32 referenceTimestamp, RefreshRules.Cause cause);
    /// @dev The snapshot and the certificate are the evidence against the signers of a false table.
    event TableHandedOver(bytes32 indexed setKey, uint32 indexed referenceTimestamp, bytes snapshot, bytes certificate);
    event TablesReset(bytes32 indexed setKey, uint32 indexed referenceTimestamp, HandoverTerms terms);

    // ── Constants and storage ────────────────────────────────────────────────────────────────────────

    /// @notice The age in seconds at which a table may be refreshed although nothing has changed.
    uint32 public constant REFRESH_INTERVAL = RefreshRules.REFRESH_INTERVAL;
    /// @dev Two thirds in basis points, rounded down so that two of three equal operators reach it.
    uint16 private constant LOWEST_HANDOVER_THRESHOLD = 6_666;
    bytes32 private constant HANDOVER_TYPEHASH =
        keccak256("Handover(address verifier,bytes32 operatorSetKey,uint32 referenceTimestamp)");
    /// @dev The values of EigenLayer's `CurveType`.
    uint8 internal constant ECDSA_CURVE = 1;
    uint8 internal constant BN254_CURVE = 2;

    /// @notice The constructor's arguments. With equal ones, the verifier has one CREATE2 address on all chains.
    /// @param avs The AVS whose tables are reimbursed. Other AVSs' sets can have tables too, for phases that use them.
    /// @param owner The AVS's timelock.
    /// @param stakeChain The ID of the chain that has EigenLayer's core contracts and the AVS's state machine.
    /// @param sourceVerifier The verifier on the stake chain, or zero if that has this contract's address. A destination
    /// chain with another owner needs it, because ECDSA certificates and handovers name that address.
    struct Origin {
        address avs;
        address owner;
        uint256 stakeChain;
        IStakeSource allocationManager;
        IKeySource keyRegistrar;
        address sourceVerifier;
    }

    /// @dev Verifying a certificate reads only the first slot. See `RefreshRules.History` for the other fields.
    struct Set {
        uint32 latest;
        uint32 limitedUntil;
        bytes20 roster;
        uint32 resets; // part of each table's key, so that a reset discards every earlier table
        uint256 counted;
    }

    /// @notice The owner's terms for handovers on a destination chain.
    /// @param reports The stake chain's Reports contract. Operators sign a handover as one of its reports.
    /// @param threshold The share of a table's stake that must sign a handover, in basis points. That share controls the
    /// chain, whatever threshold a consumer has.
    /// @param minStake The least total stake of a table that this chain accepts. Without it, the last operator to stay
    /// could install a table that satisfies every consumer's minimum.
    struct HandoverTerms {
        address reports;
        uint16 threshold;
        uint256 minStake;
    }

    struct StoredTable {
        address account; // holds the snapshot as its code
        uint32 previous;
        uint64 blockNumber;
    }

    address public immutable avs;
    uint256 public immutable stakeChain;
    IStakeSource public immutable allocationManager;
    IKeySource public immutable keyRegistrar;
    /// @notice The address of the verifier on the stake chain.
    address public immutable sourceVerifier;

    mapping(bytes32 setKey => HandoverTerms) public handoverTerms;
    mapping(bytes32 setKey => Set) private _sets;
    mapping(bytes32 tableKey => StoredTable) private _tables;
    uint32[] private _operatorSetIds;

    modifier onlyOnDestination() {
        if (block.chainid == stakeChain) revert WrongChain(stakeChain);
        _;
    }

    constructor(Origin memory origin) TableFund(origin.owner) {
        avs = origin.avs;
        stakeChain = origin.stakeChain;
        allocationManager = origin.allocationManager;
        keyRegistrar = origin.keyRegistrar;
        sourceVerifier = origin.sourceVerifier == address(0) ? address(this) : origin.sourceVerifier;
    }

    // ── The stake chain ──────────────────────────────────────────────────────────────────────────────

    /// @notice Stores the operator set's current stake and keys as its latest table, and reimburses the caller.
    /// Requirements: this is the stake chain (WrongChain); the set has this verifier's curve (WrongCurve);
    /// `refreshCause` is not NONE (RefreshNotDue).
    function refresh(OperatorSet calldata set) external {
        uint256 gasAtStart = gasleft();
        bytes32 setKey = PhaseDigests.operatorSetKey(set);
        Set storage stored = _sets[setKey];
        // The rules check this too. Checked first, it costs a caller little to lose the race for a block.
        if (block.timestamp <= stored.latest) revert RefreshNotDue();
        (RefreshRules.Cause cause, Member[] memory members, bytes20 roster) = _assess(set);
        if (cause == RefreshRules.Cause.NONE) revert RefreshNotDue();

        uint32 timestamp = SafeCast.toUint32(block.timestamp);
        if (stored.latest == 0 && set.avs == avs) _operatorSetIds.push(set.id);
        RefreshRules.History memory history =
            RefreshRules.afterRefresh(_history(stored), cause, members, roster, timestamp);
        stored.limitedUntil = history.limitedUntil;
        stored.roster = history.roster;
        stored.counted = history.counted;
        Member[] memory rows = _withStake(members);
        _store(set, Snapshots.encode(timestamp, rows, _commit(setKey, timestamp, rows)));
        emit TableRefreshed(setKey, timestamp, cause);
        if (set.avs == avs) _reimburse(gasAtStart, abi.encodeCall(this.refresh, (set)));
    }

    /// @notice Returns the reason for which `refresh` would succeed now, or NONE. It reverts where `refresh` would for
    /// another reason.
    function refreshCause(OperatorSet calldata set) external view returns (RefreshRules.Cause cause) {
        (cause,,) = _assess(set);
    }

    /// @notice Returns the IDs of the AVS's operator sets that have been refreshed. EigenLayer cannot list an AVS's sets.
    function operatorSetIds() external view returns (uint32[] memory) {
        return _operatorSetIds;
    }

    // ── Destination chains ───────────────────────────────────────────────────────────────────────────

    /// @notice Stores a later table that a quorum of this chain's latest table has signed, and reimburses the caller.
    /// @param snapshot The table, as `snapshotOf` returns it on the stake chain.
    /// @param certificate The ABI-encoded certificate of `handoverHash`.
    /// Requirements: this is not the stake chain (WrongChain); the certificate is for this snapshot and the latest
    /// table (OtherHandover), which has not expired (CertificateStale); it has no extra bytes (PaddedProof); the signers
    /// are a quorum (ThresholdNotMet); the new table has the minimum stake (RequiredStakeNotMet), and is later
    /// (TableUpdateStale), but not from the future (TableInFuture).
    function handOver(OperatorSet calldata set, bytes calldata snapshot, bytes calldata certificate)
        external
        onlyOnDestination
    {
        uint256 gasAtStart = gasleft();
        _requireHandover(set, snapshot, certificate);
        _receive(set, snapshot);
        emit TableHandedOver(PhaseDigests.operatorSetKey(set), snapshot.referenceTimestamp(), snapshot, certificate);
        if (set.avs == avs) _reimburse(gasAtStart, abi.encodeCall(this.handOver, (set, snapshot, certificate)));
    }

    /// @notice Discards all of an operator set's tables on this destination chain, and installs the given one.
    /// @dev The table may be older than the discarded ones, because a forger can always post a later table than the
    /// one that waits in the timelock. Choose a table under which no false handover was signed, or that handover can
    /// be sent again.
    /// Requirements: the terms are valid (NoMinimumStake, HandoverThresholdOutOfRange); the table has the minimum stake
    /// (RequiredStakeNotMet), and has not expired (CertificateStale).
    function reset(OperatorSet calldata set, bytes calldata snapshot, HandoverTerms calldata terms)
        external
        onlyOnDestination
        onlyOwner
    {
        if (terms.minStake == 0) revert Quorum.NoMinimumStake();
        if (terms.threshold < LOWEST_HANDOVER_THRESHOLD || terms.threshold > Quorum.BASIS_POINTS) {
            revert HandoverThresholdOutOfRange(LOWEST_HANDOVER_THRESHOLD, terms.threshold);
        }
        bytes32 setKey = PhaseDigests.operatorSetKey(set);
        _sets[setKey].resets += 1;
        _sets[setKey].latest = 0;
        handoverTerms[setKey] = terms;
        _receive(set, snapshot);
        emit TablesReset(setKey, snapshot.referenceTimestamp(), terms);
    }

    /// @notice Returns the message hash with which the operators of the table `signedUnder` hand over to a snapshot.
    /// @dev It names no destination chain, because every chain gets the same tables. The report's ID names the new
    /// table's timestamp, so an operator's journal allows only one snapshot for each pair of tables.
    function handoverHash(OperatorSet calldata set, address reports, uint32 signedUnder, bytes calldata snapshot)
        public
        view
        returns (bytes32)
    {
        bytes32 setKey = PhaseDigests.operatorSetKey(set);
        bytes32 reportId =
            keccak256(abi.encode(HANDOVER_TYPEHASH, sourceVerifier, setKey, snapshot.referenceTimestamp()));
        return ReportDigests.messageHash(stakeChain, reports, reportId, signedUnder, keccak256(snapshot));
    }

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice Returns a table as `Snapshots` encodes it. Reverts if this chain lacks the table.
    /// @return snapshot The table.
    /// @return previous The timestamp of the table that it replaced on this chain, or zero. Follow it to find a false
    /// table behind a true one.
    /// @return blockNumber The block of this chain in which the table was stored.
    function snapshotOf(OperatorSet calldata set, uint32 referenceTimestamp)
        external
        view
        returns (bytes memory snapshot, uint32 previous, uint64 blockNumber)
    {
        StoredTable storage table = _table(set, referenceTimestamp);
        if (table.account == address(0)) revert ReferenceTimestampDoesNotExist();
        return (Snapshots.read(table.account), table.previous, table.blockNumber);
    }

    /// @notice Returns the timestamp of the set's latest table, or zero if it has none.
    function latestReferenceTimestamp(OperatorSet calldata set) public view returns (uint32) {
        return _sets[PhaseDigests.operatorSetKey(set)].latest;
    }

    /// @notice Returns true if this chain has the table, even if it has expired.
    function isReferenceTimestampSet(OperatorSet calldata set, uint32 referenceTimestamp) public view returns (bool) {
        return _table(set, referenceTimestamp).account != address(0);
    }

    /// @notice Returns a table's total stake as the only stake weight type, or nothing if this chain lacks the table.
    function getTotalStakeWeights(OperatorSet calldata set, uint32 referenceTimestamp)
        public
        view
        returns (uint256[] memory totals)
    {
        address account = _table(set, referenceTimestamp).account;
        if (account != address(0)) totals = _column(Snapshots.read(account).totalWeight());
    }

    /// @notice Returns the number of a table's rows, or zero if this chain lacks the table.
    function getOperatorCount(OperatorSet calldata set, uint32 referenceTimestamp) external view returns (uint256) {
        return _load(set, referenceTimestamp).count();
    }

    /// @notice Returns the number of seconds for which a table is valid.
    function maxOperatorTableStaleness(OperatorSet calldata) external pure returns (uint32) {
        return RefreshRules.LIFETIME;
    }

    /// @notice Returns the contract that stores the tables, which is this one.
    function operatorTableUpdater() external view returns (address) {
        return address(this);
    }

    // ── What each curve supplies ─────────────────────────────────────────────────────────────────────

    function _curve() internal pure virtual returns (uint8);

    function _commitmentBytes() internal pure virtual returns (uint256);

    /// @dev Returns an operator's `Member.id` and `Member.key`. The ID is zero if the operator has no key.
    function _readKey(OperatorSet calldata set, address operator)
        internal
        view
        virtual
        returns (address id, bytes memory key);

    /// @dev Returns the commitment of a refreshed table with these rows.
    function _commit(bytes32 setKey, uint32 referenceTimestamp, Member[] memory rows)
        internal
        virtual
        returns (bytes memory);

    /// @dev Emits the `TableUpdated` event of EigenLayer's verifier for the curve.
    function _announce(OperatorSet calldata set, bytes memory snapshot) internal virtual;

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    /// @dev Returns a table's snapshot, which has no rows if this chain lacks the table.
    function _load(OperatorSet calldata set, uint32 referenceTimestamp) internal view returns (bytes memory) {
        return Snapshots.read(_table(set, referenceTimestamp).account);
    }

    /// @dev Returns the snapshot of a table under which certificates are valid now, or reverts.
    function _loadValid(OperatorSet calldata set, uint32 referenceTimestamp) internal view returns (bytes memory) {
        if (RefreshRules.hasExpired(referenceTimestamp, block.timestamp)) revert CertificateStale();
        address account = _table(set, referenceTimestamp).account;
        if (account == address(0)) revert ReferenceTimestampDoesNotExist();
        return Snapshots.read(account);
    }

    /// @dev Returns a weight as a list of stake weight types. These tables have one type.
    function _column(uint256 weight) internal pure returns (uint256[] memory column) {
        column = new uint256[](1);
        column[0] = weight;
    }

    /// @dev Reads the set from EigenLayer, and applies the rules.
    function _assess(OperatorSet calldata set)
        private
        view
        returns (RefreshRules.Cause cause, Member[] memory members, bytes20 roster)
    {
        if (block.chainid != stakeChain) revert WrongChain(stakeChain);
        // The state machine takes a set's curve from the verifier that has its tables, so only one may have any.
        uint8 curve = keyRegistrar.getOperatorSetCurveType(set);
        if (curve != _curve()) revert WrongCurve(_curve(), curve);
        address[] memory strategies = allocationManager.getStrategiesInOperatorSet(set);
        members = _readMembers(set, strategies);
        roster = _hashRoster(members, strategies, allocationManager.getSlashCount(set));
        Set storage stored = _sets[PhaseDigests.operatorSetKey(set)];
        cause = RefreshRules.cause(_history(stored), _load(set, stored.latest), members, roster, block.timestamp);
    }

    /// @dev Returns the members that have a key, with the shares that stay slashable for the whole deallocation delay.
    /// A deallocation that begins in this block ends at the horizon, so every pending one is left out. An operator that
    /// has left is not a member, and a queued withdrawal is no longer among its operator's shares.
    function _readMembers(OperatorSet calldata set, address[] memory strategies)
        private
        view
        returns (Member[] memory members)
    {
        address[] memory operators = allocationManager.getMembers(set);
        uint32 horizon = SafeCast.toUint32(block.number + allocationManager.DEALLOCATION_DELAY() + 1);
        uint256[][] memory shares = allocationManager.getMinimumSlashableStake(set, operators, strategies, horizon);
        members = new Member[](operators.length);
        uint256 count = 0;
        for (uint256 i = 0; i < operators.length; ++i) {
            (address id, bytes memory key) = _readKey(set, operators[i]);
            if (id != address(0)) members[count++] = Member(id, _addUp(shares[i]), key);
        }
        _truncate(members, count);
    }

    function _requireHandover(OperatorSet calldata set, bytes calldata snapshot, bytes calldata certificate) private {
        HandoverTerms storage terms = handoverTerms[PhaseDigests.operatorSetKey(set)];
        uint32 latest = latestReferenceTimestamp(set);
        // The caller is reimbursed for the certificate's bytes, so it must not be able to add any.
        MinimalProofs.requireCertificate(certificate);
        (uint32 signedUnder, bytes32 signedHash) = Certificates.header(certificate);
        if (signedUnder != latest) revert OtherHandover();
        if (signedHash != handoverHash(set, terms.reports, latest, snapshot)) revert OtherHandover();
        uint256[] memory signed =
            Certificates.verify(ICertificateVerifier(address(this)), _curve() == ECDSA_CURVE, set, certificate);
        Quorum.requireStake(signed, getTotalStakeWeights(set, latest), terms.threshold, terms.minStake);
    }

    /// @dev Stores a table that a caller has supplied. An expired or too small one would end the chain's handovers.
    function _receive(OperatorSet calldata set, bytes memory snapshot) private {
        snapshot.requireWellFormed(_commitmentBytes());
        if (RefreshRules.hasExpired(snapshot.referenceTimestamp(), block.timestamp)) revert CertificateStale();
        Quorum.requireMinStake(snapshot.totalWeight(), handoverTerms[PhaseDigests.operatorSetKey(set)].minStake);
        _store(set, snapshot);
    }

    /// @dev Makes a snapshot the set's latest table. Every table is stored here.
    function _store(OperatorSet calldata set, bytes memory snapshot) private {
        Set storage stored = _sets[PhaseDigests.operatorSetKey(set)];
        uint32 timestamp = snapshot.referenceTimestamp();
        if (timestamp <= stored.latest) revert TableUpdateStale();
        if (timestamp > block.timestamp) revert TableInFuture(timestamp);
        _tables[_tableKey(set, timestamp)] = StoredTable(snapshot.write(), stored.latest, uint64(block.number));
        stored.latest = timestamp;
        _announce(set, snapshot);
    }

    function _table(OperatorSet calldata set, uint32 referenceTimestamp) private view returns (StoredTable storage) {
        return _tables[_tableKey(set, referenceTimestamp)];
    }

    function _tableKey(OperatorSet calldata set, uint32 referenceTimestamp) private view returns (bytes32) {
        bytes32 setKey = PhaseDigests.operatorSetKey(set);
        return keccak256(abi.encode(setKey, _sets[setKey].resets, referenceTimestamp));
    }

    function _history(Set storage stored) private view returns (RefreshRules.History memory) {
        return RefreshRules.History(stored.latest, stored.limitedUntil, stored.roster, stored.counted);
    }

    /// @dev The hash is cut to fit the set's slot. A collision would only postpone a refresh until the table's age
    /// allows one.
    function _hashRoster(Member[] memory members, address[] memory strategies, uint256 slashes)
        private
        pure
        returns (bytes20)
    {
        bytes32[] memory identities = new bytes32[](members.length);
        for (uint256 i = 0; i < members.length; ++i) {
            identities[i] = keccak256(abi.encodePacked(members[i].id, members[i].key));
        }
        return bytes20(keccak256(abi.encode(identities, strategies, slashes)));
    }

    /// @dev Adds up an operator's shares of all strategies. The sum saturates, so that no deposit can make a refresh
    /// revert. One of EigenLayer's standard strategies has fewer than 2^127 shares in all.
    function _addUp(uint256[] memory shares) private pure returns (uint128) {
        uint256 sum = 0;
        for (uint256 i = 0; i < shares.length; ++i) {
            sum = Math.saturatingAdd(sum, shares[i]);
        }
        return uint128(Math.min(sum, type(uint128).max));
    }

    function _withStake(Member[] memory members) private pure returns (Member[] memory rows) {
        rows = new Member[](members.length);
        uint256 count = 0;
        for (uint256 i = 0; i < members.length; ++i) {
            if (members[i].weight != 0) rows[count++] = members[i];
        }
        _truncate(rows, count);
    }

    function _truncate(Member[] memory members, uint256 count) private pure {
        assembly ("memory-safe") {
            mstore(members, count)
        }
    }
}
