// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {ITrustPolicy} from "../../src/interfaces/ITrustPolicy.sol";
import {IWorkflowStateMachineTypes as Types} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {Trusting} from "../support/Trusting.sol";

interface IRequiresTolerances {
    error TolerancesChanged(string required, string actual);

    function requiredTolerances() external view returns (bytes memory);
}

/// @notice A policy's proposer must keep the tolerances of the admitted definition.
contract PolicyTolerancesTest is Trusting {
    string private constant TOLERANT = "tolerance=int256:1%/0 median";
    string private constant REQUIRED = "0=int256:1%/0";

    function setUp() public {
        setUpTrust();
        ITrustPolicy.Definition memory first = ITrustPolicy.Definition(NAME, _agreeing(TOLERANT), noOptions, 0);
        bytes memory arguments = abi.encode(guard, OWNER, address(this), rulesWith(DELAY), new address[](0), first);
        policy = ITrustPolicy(deployed("TrustPolicy", arguments));
    }

    function test_theProposerCannotDropWidenOrMoveATolerance() external {
        _assertRequires(REQUIRED);
        _rejects(_agreeing("median"));
        _rejects(_agreeing("tolerance=int256:10%/0 median"));
        _rejects(release(2));
        _rejects(_ticking(1, "keep=latest values=keyed median"));
        Types.PhaseDefinition[] memory phases = _agreeing(TOLERANT);
        (phases[0], phases[1]) = (phases[1], phases[0]);
        _rejects(phases);
        phases = _agreeing(TOLERANT);
        phases[1] = _agreeing("median")[0];
        _rejects(phases);
        phases[1].phaseType = Types.PhaseType.CONTINUOUS;
        phases[1].metadata = abi.encode(5, 3);
        _rejects(phases);
    }

    function test_aMarkerCountsWhereOperatorsReadIt() external {
        _propose(_agreeing("observations=large tolerance=int256:1%/0 mean"));
        _propose(_ticking(3, TOLERANT));
        _propose(_stream(""));
        _propose(_stream("deliver=10000,604800 sign=definition "));
        _propose(_stream("sign=definition until=alarm,3600 "));
    }

    function test_theProposerCannotDropOrWidenAKeyedTolerance() external {
        vm.prank(OWNER);
        _propose(_ticking(1, "keep=latest tolerance=keys:1%/0 values=keyed median"));
        skip(DELAY);
        _assertRequires("0=keys:1%/0");
        _rejects(_ticking(1, "keep=latest values=keyed median"));
        _rejects(_ticking(1, "keep=latest tolerance=keys:2%/0 values=keyed median"));
        _propose(_ticking(1, "keep=latest deliver=50,3600 tolerance=keys:1%/0 values=keyed max_keys=9 median"));
    }

    function test_aMarkerInAReducersNameDoesNotCount() external {
        _rejects(_agreeing(string.concat("mine ", TOLERANT)));
        _rejects(_agreeing(string.concat("keep=latest ", TOLERANT)));
        _rejects(_ticking(3, string.concat("keep=latest ", TOLERANT)));
        _rejects(_ticking(1, string.concat("observations=large ", TOLERANT)));
        _rejects(_ticking(1, string.concat("sign=definition ", TOLERANT)));
        _rejects(_stream("values=keyed "));
        _rejects(_stream("deliver=100000,1 "));
        _rejects(_stream("deliver=1,1000000 "));
        _rejects(_stream("deliver=,1 "));
        _rejects(_stream("until=alarm,1000000 "));
        _rejects(_stream("sign=definition deliver=1,1 "));
    }

    function test_theOwnersChangeAppliesOnlyOnceItIsAdmitted() external {
        Types.PhaseDefinition[] memory phases = _agreeing("tolerance=exact mode");
        phases[1] = _ticking(1, "keep=latest values=keyed median")[0];
        vm.prank(OWNER);
        _propose(phases);
        _assertRequires(REQUIRED);
        vm.prank(GUARDIAN);
        policy.veto();
        skip(DELAY);
        _assertRequires(REQUIRED);
        vm.prank(OWNER);
        _propose(phases);
        skip(DELAY);
        _assertRequires("0=exact 1=none");
        vm.prank(OWNER);
        policy.allowProposals(address(this));
        _rejects(_agreeing(TOLERANT));
        phases[0].timeout += 1;
        _propose(phases);
    }

    function test_theRequirementStartsWithTheFirstTolerance_andOutlastsARevocation() external {
        policy = policyWith(rulesWith(DELAY), new address[](0));
        _propose(_agreeing("median"));
        skip(DELAY);
        _propose(_agreeing(TOLERANT));
        _assertRequires("");
        skip(DELAY);
        bytes32 current = policy.current();
        vm.prank(GUARDIAN);
        policy.revoke(current);
        vm.prank(OWNER);
        policy.allowProposals(address(this));
        _assertRequires(REQUIRED);
        _rejects(_agreeing("median"));
    }

    function _agreeing(string memory reducer) private pure returns (Types.PhaseDefinition[] memory phases) {
        phases = release(1);
        (phases[0].phaseType, phases[0].metadata) = (Types.PhaseType.COORDINATION, abi.encode(reducer));
    }

    function _ticking(uint256 updates, string memory reducer)
        private
        pure
        returns (Types.PhaseDefinition[] memory phases)
    {
        phases = release(1);
        (phases[0].phaseType, phases[0].metadata) = (Types.PhaseType.CONTINUOUS, abi.encode(5, updates, reducer));
    }

    function _stream(string memory markers) private pure returns (Types.PhaseDefinition[] memory) {
        return _ticking(1, string.concat("keep=latest ", markers, TOLERANT));
    }

    function _propose(Types.PhaseDefinition[] memory phases) private {
        policy.propose(NAME, phases, noOptions, 0);
    }

    function _rejects(Types.PhaseDefinition[] memory phases) private {
        vm.expectPartialRevert(IRequiresTolerances.TolerancesChanged.selector);
        _propose(phases);
    }

    function _assertRequires(string memory expected) private view {
        bytes memory actual = IRequiresTolerances(address(policy)).requiredTolerances();
        vm.assertEq(keccak256(actual), keccak256(bytes(expected)), string(actual));
    }
}
