// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IAtCostVault as AtCost} from "../../src/interfaces/IAtCostVault.sol";
import {
    IBN254CertificateVerifierTypes as VerifierTypes,
    OperatorSet
} from "../../src/interfaces/IBN254CertificateVerifier.sol";
import {IEcdsaOperatorTable} from "../../src/interfaces/IEcdsaOperatorTable.sol";
import {IStreamMeter as Meter} from "../../src/interfaces/IStreamMeter.sol";
import {IWorkflowStateMachineTypes as Types} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {Certificates} from "../../src/libraries/Certificates.sol";
import {OperatorInfoTree} from "../../src/libraries/OperatorInfoTree.sol";
import {PhaseDigests} from "../../src/libraries/PhaseDigests.sol";
import {AtCostVaults} from "../support/AtCostVaults.sol";
import {EcdsaOperators} from "../support/EcdsaOperators.sol";
import {Flows} from "../support/Flows.sol";

interface CallMocks {
    function mockCall(address callee, bytes calldata data, bytes calldata returnData) external;
}

/// @notice A BN254 table of any size is paid in pages of 64.
/// @dev The verifier is scripted, and the test contract is the key registrar.
contract AtCostLargeTablesTest is AtCostVaults, Flows {
    uint256 private constant EARNED = 1 ether * 75 / 100;
    uint256 private constant TRANSACTION_GAS_LIMIT = 2 ** 24;

    address private unknown;

    function getOperatorFromSigningKey(OperatorSet calldata, bytes calldata key) external view returns (address, bool) {
        address operator = operatorAt(uint256(bytes32(key)));
        return (operator == unknown ? address(0) : operator, true);
    }

    function setUp() public {
        setUpFlows();
        installVault(address(this));
        tables.push(AtCost.Table(AVS, 1, uint32(START), Types.CurveType.BN254));
        AtCost.Terms memory terms = usualTerms();
        terms.phaseFee = 1 ether;
        starts.setTerms(terms);
        complete(withEther(action), 0, RESULT);
        skip(7 days);
        setGas(0, 0);
    }

    function test_tablesOf1And64And65And200OperatorsArePaidInFull() external {
        uint8[4] memory sizes = [1, 64, 65, 200];
        for (uint256 k = 0; k < sizes.length; ++k) {
            uint256 snapshot = vm.snapshotState();
            bytes32[] memory leaves = _publish(sizes[k]);
            for (uint32 first = 0; first < sizes[k]; first += 64) {
                vm.assertEq(TREASURY.balance, 0, "the AVS is paid with the last page");
                AtCost.Page memory page = _page(leaves, first);
                sendAs(listed[0]);
                payouts.payOut{gas: TRANSACTION_GAS_LIMIT}(tables[0], page);
                assertSolvent();
            }
            for (uint256 i = 0; i < sizes[k]; ++i) {
                vm.assertEq(operatorAt(i).balance, EARNED / sizes[k], "operator");
            }
            vm.assertEq(TREASURY.balance, 0.1 ether, "AVS");
            vm.revertToState(snapshot);
        }
    }

    function test_pagesArePaidOnceInOrderAndByAnyAggregator() external solvent {
        bytes32[] memory leaves = _publish(130);
        setGas(BASE_FEE, GAS_PRICE);
        payOutBy(listed[0], tables[0], _page(leaves, 0));
        vm.assertTrue(listed[0].balance > 64 * 20_000 * GAS_PRICE, "each page is reimbursed");
        AtCost.Page[3] memory wrong = [_page(leaves, 0), _page(leaves, 128), _page(leaves, 0)];
        wrong[2].first = 64;
        for (uint256 i = 0; i < wrong.length; ++i) {
            sendAs(listed[0]);
            vm.expectRevert(abi.encodeWithSelector(AtCost.OtherPage.selector, 64));
            payouts.payOut(tables[0], wrong[i]);
        }
        complete(withEther(action), 0, RESULT);
        payOutBy(listed[1], tables[0], _page(leaves, 64));
        AtCost.Page memory last = _page(leaves, 128);
        last.missedBps = new uint16[](2);
        last.missedBps[1] = 10_000;
        AtCost.Absence memory absence = payOutBy(listed[1], tables[0], last).absences[0];
        vm.assertTrue(absence.operatorIndex == 129 && absence.operator == operatorAt(129), "the absent operator");
        vm.assertEq(operatorAt(128).balance, operatorAt(0).balance, "the same share on every page");
        vm.assertEq(totalOf(openPool()), 1 ether, "later earnings wait");
    }

    function test_theShareOfAnUnknownKeyBecomesARebate() external solvent {
        unknown = operatorAt(1);
        payOutBy(listed[0], tables[0], _page(_publish(3), 0));
        (, uint256 rebate) = payouts.sharedFunds();
        vm.assertEq(rebate, EARNED / 3, "rebate");
    }

    function test_aTableWithAFalseTotalTakesOnlyItsOwnEarnings() external solvent {
        bytes32[] memory leaves = _publish(3);
        scripted.setStake(_info(0).weights, _info(0).weights);
        payOutBy(listed[0], tables[0], _page(leaves, 0));
        vm.assertEq(operatorAt(0).balance + operatorAt(1).balance + operatorAt(2).balance, EARNED, "in all");
    }

    function _publish(uint256 size) private returns (bytes32[] memory leaves) {
        leaves = new bytes32[](size);
        for (uint256 i = 0; i < size; ++i) {
            leaves[i] = OperatorInfoTree.leafOf(_info(i));
        }
        VerifierTypes.BN254OperatorSetInfo memory info;
        (info.operatorInfoTreeRoot, info.numOperators) = (OperatorInfoTree.rootOf(leaves), size);
        info.totalWeights = new uint256[](1);
        info.totalWeights[0] = size * STAKE;
        scripted.setStake(info.totalWeights, info.totalWeights);
        CallMocks mocks = CallMocks(address(vm));
        mocks.mockCall(address(scripted), abi.encodePacked(table.getOperatorSetInfo.selector), abi.encode(info));
        mocks.mockCall(address(scripted), abi.encodePacked(table.getOperatorCount.selector), abi.encode(size));
    }

    function _info(uint256 index) private pure returns (VerifierTypes.BN254OperatorInfo memory info) {
        (info.pubkey.X, info.weights) = (index, new uint256[](1));
        info.weights[0] = STAKE;
    }

    /// @dev A page's proof is that of its first leaf, without the six siblings inside the page.
    function _page(bytes32[] memory leaves, uint32 first) private pure returns (AtCost.Page memory page) {
        page.first = first;
        page.infos = new VerifierTypes.BN254OperatorInfo[](leaves.length - first < 64 ? leaves.length - first : 64);
        for (uint256 i = 0; i < page.infos.length; ++i) {
            page.infos[i] = _info(first + i);
        }
        bytes memory proof = merkleProof(leaves, first);
        for (uint256 i = 6 * 32; i < proof.length; ++i) {
            page.proof = bytes.concat(page.proof, proof[i]);
        }
    }
}

/// @notice An ECDSA set earns, is recounted and is paid as a BN254 set is.
contract AtCostEcdsaTest is AtCostVaults, EcdsaOperators {
    function setUp() public {
        setUpEcdsa(3);
        installVault(deployed("KeyRegistrar", abi.encode(table, ecdsaTable)));
        tables.push(AtCost.Table(AVS, keyed.id, uint32(START), Types.CurveType.ECDSA));
    }

    function test_anEcdsaStreamIsRecountedAndPaidToOperatorsAndNotToKeys() external solvent {
        Meter.StreamId memory id = Meter.StreamId(fromBalance(registered(one(byKeys(stream(INTERVAL))))), 0, 1);
        skip(595);
        _result(id.executionId, 7);
        vm.assertEq(totalOf(openPool()), FEE + ALL_TICKS * TICK + MARGIN, "charged");
        Meter.SignedTick[] memory ticks = new Meter.SignedTick[](1);
        (ticks[0].tick, ticks[0].value) = (20, abi.encodePacked(uint8(2), uint64(0), uint32(20), bytes32(0)));
        bytes32 inputs = machine.getPhase(id.executionId, 0).inputsHash;
        PhaseDigests.PhaseSlot memory slot = PhaseDigests.PhaseSlot(id.executionId, 0, 1, 20, 0);
        bytes32 about =
            Certificates.messageHash(block.chainid, address(machine), keyed, slot, inputs, keccak256(ticks[0].value));
        ticks[0].certificate = abi.encode(ecdsaCertificate(uint32(START), about, inOrder(7)));
        sendAs(listed[0]);
        recounts.recount(id, ticks);
        _payPages(3);
        for (uint256 i = 0; i < 3; ++i) {
            vm.assertEq(operatorAt(i).balance, (FEE + 20 * TICK) * 3 / 4 * weightOf(i) / ecdsaStakeOf(7), "share");
        }
    }

    function test_anEcdsaTableOf65OperatorsIsPaidInTwoPages() external solvent {
        IEcdsaOperatorTable.EcdsaOperatorEntry[] memory entries = rows(65);
        // One signer is then a quorum.
        entries[0].weights[0] = 1_000_000;
        skip(1);
        ecdsaTable.publishTable(keyed, entries);
        tables[0].referenceTimestamp = uint32(block.timestamp);
        _result(fromBalance(registered(one(byKeys(immediate("act"))))), 1);
        _payPages(65);
        uint256 total = ecdsaTable.getTotalStakeWeights(keyed, tables[0].referenceTimestamp)[0];
        for (uint256 i = 0; i < 65; ++i) {
            vm.assertEq(operatorAt(i).balance, FEE * 3 / 4 * entries[i].weights[0] / total, "share");
        }
    }

    function _result(bytes32 id, uint256 mask) private {
        bytes memory certificate = ecdsaCertificateFor(id, 0, RESULT, mask);
        sendAs(listed[0]);
        machine.submitPhaseResult(id, 0, 0, RESULT, certificate);
    }

    function _payPages(uint256 size) private {
        skip(7 days);
        setGas(0, 0);
        for (AtCost.Page memory page; page.first < size; page.first += 64) {
            payOutBy(listed[0], tables[0], page);
        }
    }
}
