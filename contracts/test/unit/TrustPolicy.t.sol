// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Ownable, Ownable2Step} from "@openzeppelin/contracts/access/Ownable2Step.sol";

import {Owned} from "../../src/Owned.sol";
import {IGuard} from "../../src/interfaces/IGuard.sol";
import {ITrustPolicy} from "../../src/interfaces/ITrustPolicy.sol";
import {IWorkflowStateMachineTypes as Types} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {Trusting} from "../support/Trusting.sol";

/// @notice The definitions that a policy trusts over time, and the powers of its proposer, guardian and owner.
contract TrustPolicyTest is Trusting {
    function setUp() public {
        setUpTrust();
    }

    /// forge-config: default.fuzz.runs = 16
    function testFuzz_theHashIsTheStateMachines(uint8 attempts, bool namesAvs, uint32 timeout, uint256 digest)
        external
    {
        vm.assume(digest != 1);
        Types.PhaseOptions[] memory options = new Types.PhaseOptions[](2);
        (options[1].maxAttempts, options[0].avs) = (attempts % 2, namesAvs ? AVS : address(0));
        timeout = timeout % 2 * 3_600;
        bytes32 id = machine.registerWorkflowWithOptions(NAME, release(digest), options, timeout, new address[](0));
        bytes32 hash = policy.propose(NAME, release(digest), options, timeout);
        vm.assertEq(hash, machine.getWorkflow(id).definitionHash, "hash");
    }

    function test_everyPhaseMustMeetTheRules() external {
        for (uint256 i = 0; i < 2; ++i) {
            Types.PhaseDefinition[] memory phases = release(2);
            phases[i].operatorSetId = alone.id;
            _refuses(phases, noOptions, ITrustPolicy.OperatorSetNotAllowed.selector);
            phases = release(2);
            phases[i].consensusThreshold = TWO_THIRDS - 1;
            _refuses(phases, noOptions, ITrustPolicy.ThresholdTooLow.selector);
            phases = release(2);
            phases[i].requiredStake = MIN_STAKE - 1;
            _refuses(phases, noOptions, ITrustPolicy.StakeTooLow.selector);
            Types.PhaseOptions[] memory options = new Types.PhaseOptions[](2);
            options[i].avs = named("the thief's AVS");
            _refuses(release(2), options, ITrustPolicy.OperatorSetNotAllowed.selector);
            options = new Types.PhaseOptions[](2);
            options[i].triggerMode = Types.TriggerMode.SOURCE;
            _refuses(release(2), options, ITrustPolicy.TriggerSourcesNotAllowed.selector);
        }
        _refuses(release(2), new Types.PhaseOptions[](1), ITrustPolicy.DefinitionMalformed.selector);
        _refuses(new Types.PhaseDefinition[](0), noOptions, ITrustPolicy.DefinitionMalformed.selector);
        _refuses(release(1), noOptions, ITrustPolicy.AlreadyProposed.selector);
        vm.expectPartialRevert(ITrustPolicy.OtherWorkflowName.selector);
        policy.propose("another", release(2), noOptions, 0);
    }

    function test_theFirstDefinitionMustMeetTheRulesToo() external {
        ITrustPolicy.Rules memory rules = rulesWith(DELAY);
        rules.minStake = MIN_STAKE + 1;
        vm.expectPartialRevert(ITrustPolicy.StakeTooLow.selector);
        this.deployPolicy(rules);
        rules.minThreshold = 0;
        vm.expectPartialRevert(ITrustPolicy.MinThresholdOutOfRange.selector);
        this.deployPolicy(rules);
    }

    function test_anUpgradeHasNoGap_andARollbackWaitsAgain() external {
        propose(2);
        skip(DELAY - 1);
        _assertTrusts(true, false);
        (bytes32 pending, uint64 admittedAt) = policy.pending();
        vm.assertTrue(pending == hashOf(2) && admittedAt == START + DELAY && policy.current() == hashOf(1), "pending");
        skip(1);
        _assertTrusts(true, true);
        vm.assertEq(policy.current(), hashOf(2), "current");
        // Proposing the old release again neither shortens nor extends what is left of its overlap.
        propose(1);
        skip(RETIREMENT - 1);
        _assertTrusts(true, true);
        skip(1);
        _assertTrusts(false, true);
        skip(DELAY - RETIREMENT);
        _assertTrusts(true, true);
        skip(RETIREMENT);
        _assertTrusts(true, false);
    }

    function test_aVetoCannotBeOutrun() external {
        propose(3);
        propose(2);
        vm.prank(GUARDIAN);
        policy.veto();
        _refuses(release(2), noOptions, ITrustPolicy.ProposalsBlocked.selector);
        skip(365 days);
        _assertTrusts(true, false);
        vm.assertTrue(!policy.isTrusted(hashOf(3)), "the replaced proposal");

        vm.prank(OWNER);
        policy.allowProposals(named("new key"));
        _refuses(release(2), noOptions, ITrustPolicy.NotProposer.selector);
        vm.prank(named("new key"));
        propose(2);
        skip(DELAY);
        _assertTrusts(true, true);
    }

    function test_aPinnedPolicyTrustsOneDefinition_whichOnlyTheOwnerRestores() external {
        policy = policyWith(rulesWith(0), new address[](0));
        vm.prank(OWNER);
        _refuses(release(2), noOptions, ITrustPolicy.PolicyPinned.selector);
        vm.prank(GUARDIAN);
        policy.revoke(definition);
        _assertTrusts(false, false);
        _refuses(release(1), noOptions, ITrustPolicy.ProposalsBlocked.selector);
        vm.prank(OWNER);
        propose(1);
        _assertTrusts(true, false);
    }

    /// @dev Random proposals, vetoes, revocations and waits over four releases, compared with a model that is advanced
    /// step by step.
    /// forge-config: default.fuzz.runs = 24
    function testFuzz_trustFollowsTheModel(uint256 seed) external {
        uint256[5] memory until;
        (uint256 current, uint256 pending, uint256 due) = (1, 0, 0);
        for (uint256 step = 0; step < 24; ++step) {
            seed = uint256(keccak256(abi.encode(seed)));
            uint256 which = 1 + (seed >> 8) % 4;
            if (seed % 8 < 3 && which != current && which != pending) {
                vm.prank(OWNER);
                propose(which);
                (pending, due) = (which, block.timestamp + DELAY);
            } else if (seed % 8 == 3) {
                vm.prank(GUARDIAN);
                policy.veto();
                pending = 0;
            } else if (seed % 8 == 4 && (which == pending || policy.isTrusted(hashOf(which)))) {
                vm.prank(GUARDIAN);
                policy.revoke(hashOf(which));
                (pending, until[which], current) = (0, 0, which == current ? 0 : current);
            } else {
                skip((seed >> 16) % 6 * 12 hours);
            }
            if (pending != 0 && block.timestamp >= due) {
                (until[current], current, pending) = (due + RETIREMENT, pending, 0);
            }
            for (uint256 i = 1; i <= 4; ++i) {
                vm.assertTrue(policy.isTrusted(hashOf(i)) == (i == current || block.timestamp < until[i]), "trust");
            }
            vm.assertEq(policy.current(), current == 0 ? bytes32(0) : hashOf(current), "current");
        }
    }

    function test_theGuardianCanDoNothingElse() external {
        stop();
        _ownerOnly(GUARDIAN);
        vm.prank(GUARDIAN);
        _refuses(release(2), noOptions, ITrustPolicy.NotProposer.selector);
    }

    function test_owningOnlyTheGuardAdmitsNoDefinition() external {
        address guardOwner = named("the guard's owner");
        guard = IGuard(deployed("Guard", abi.encode(guardOwner, GUARDIAN)));
        policy = policyWith(rulesWith(DELAY), new address[](0));
        bytes memory proposal = abi.encodeCall(ITrustPolicy.propose, (NAME, release(2), noOptions, 0));
        bytes memory appointment = abi.encodeCall(ITrustPolicy.allowProposals, (guardOwner));
        _fails(guardOwner, address(policy), proposal, ITrustPolicy.NotProposer.selector);
        _fails(guardOwner, address(policy), appointment, Ownable.OwnableUnauthorizedAccount.selector);
        vm.prank(OWNER);
        propose(2);
        skip(DELAY);
        _assertTrusts(true, true);
    }

    /// forge-config: default.fuzz.runs = 8
    function testFuzz_othersCanNeitherStopNorManage(address caller, bool isCreator) external {
        if (isCreator) caller = address(this);
        vm.assume(caller != OWNER && caller != GUARDIAN);
        _ownerOnly(caller);
        _fails(caller, address(guard), abi.encodeCall(IGuard.stop, ()), IGuard.NotGuardian.selector);
        _fails(caller, address(policy), abi.encodeCall(ITrustPolicy.veto, ()), IGuard.NotGuardian.selector);
        _fails(caller, address(policy), abi.encodeCall(ITrustPolicy.revoke, (definition)), IGuard.NotGuardian.selector);
    }

    function test_aReplacedGuardianLosesItsVeto_andTheOwnerCannotLeave() external {
        vm.prank(OWNER);
        guard.setGuardian(named("successor"));
        _fails(GUARDIAN, address(policy), abi.encodeCall(ITrustPolicy.veto, ()), IGuard.NotGuardian.selector);
        _fails(OWNER, address(guard), abi.encodeCall(IGuard.setGuardian, (address(0))), IGuard.NoGuardian.selector);
        _fails(OWNER, address(guard), abi.encodeCall(IGuard.resume, ()), IGuard.GuardNotStopped.selector);
        _fails(OWNER, address(guard), abi.encodeCall(Ownable.renounceOwnership, ()), Owned.OwnerRequired.selector);
    }

    function deployPolicy(ITrustPolicy.Rules memory rules) external {
        policyWith(rules, new address[](0));
    }

    function _ownerOnly(address caller) private {
        bytes4 refusal = Ownable.OwnableUnauthorizedAccount.selector;
        _fails(caller, address(guard), abi.encodeCall(IGuard.resume, ()), refusal);
        _fails(caller, address(guard), abi.encodeCall(IGuard.setGuardian, (caller)), refusal);
        _fails(caller, address(guard), abi.encodeCall(Ownable2Step.transferOwnership, (caller)), refusal);
        _fails(caller, address(policy), abi.encodeCall(ITrustPolicy.allowProposals, (caller)), refusal);
        _fails(caller, address(policy), abi.encodeCall(ITrustPolicy.allowStarter, (caller, true)), refusal);
        _fails(caller, address(policy), abi.encodeCall(Ownable2Step.transferOwnership, (caller)), refusal);
    }

    function _fails(address caller, address target, bytes memory call, bytes4 refusal) private {
        vm.prank(caller);
        (bool succeeded, bytes memory reason) = target.call(call);
        vm.assertTrue(!succeeded && bytes4(reason) == refusal, "refusal");
    }

    function _refuses(Types.PhaseDefinition[] memory phases, Types.PhaseOptions[] memory options, bytes4 why) private {
        vm.expectPartialRevert(why);
        policy.propose(NAME, phases, options, 0);
    }

    function _assertTrusts(bool first, bool second) private view {
        vm.assertTrue(policy.isTrusted(hashOf(1)) == first, "release 1");
        vm.assertTrue(policy.isTrusted(hashOf(2)) == second, "release 2");
    }
}
