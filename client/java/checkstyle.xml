<?xml version="1.0" encoding="UTF-8"?>
<!DOCTYPE module PUBLIC "-//Checkstyle//DTD Checkstyle Configuration 1.3//EN"
        "https://checkstyle.org/dtds/configuration_1_3.dtd">
<!-- The rules for all Java files in the repository. Checkstyle 8.36 cannot parse sealed types. -->
<module name="Checker">
    <property name="charset" value="UTF-8"/>
    <module name="BeforeExecutionExclusionFileFilter">
        <property name="fileNamePattern" value="module-info\.java$"/>
    </module>

    <!-- Size and layout -->
    <module name="FileLength">
        <property name="max" value="800"/>
    </module>
    <module name="FileTabCharacter"/>
    <module name="LineLength">
        <property name="max" value="120"/>
    </module>
    <module name="NewlineAtEndOfFile"/>
    <module name="RegexpSingleline">
        <property name="format" value="^(?=\s*(//|/\*|\*)).{101}"/>
        <property name="message" value="Comment is longer than 100 characters."/>
    </module>
    <module name="RegexpSingleline">
        <property name="format" value="\s$"/>
        <property name="message" value="Line has trailing spaces."/>
    </module>

    <!-- @SuppressWarnings("checkstyle:NAME") disables a rule for one declaration. -->
    <module name="SuppressWarningsFilter"/>

    <module name="TreeWalker">
        <module name="SuppressWarningsHolder"/>

        <module name="ArrayTypeStyle"/>
        <module name="GenericWhitespace"/>
        <module name="MethodLength">
            <property name="max" value="100"/>
        </module>
        <module name="ModifierOrder"/>
        <module name="NeedBraces"/>
        <module name="OneStatementPerLine"/>
        <module name="ParenPad"/>
        <module name="UpperEll"/>
        <module name="WhitespaceAfter"/>

        <!-- Imports and names -->
        <module name="AvoidStarImport"/>
        <module name="IllegalImport"/>
        <module name="RedundantImport"/>
        <module name="UnusedImports"/>
        <module name="LocalVariableName"/>
        <module name="MemberName"/>
        <module name="MethodName"/>
        <module name="ParameterName"/>
        <module name="TypeName"/>

        <!-- Likely bugs -->
        <module name="EmptyCatchBlock"/> <!-- a comment in the block satisfies the rule -->
        <module name="EmptyStatement"/>
        <module name="EqualsHashCode"/>
        <module name="InnerAssignment"/>
        <module name="SuppressionXpathSingleFilter"> <!-- "case A -> x = 1;" is a statement -->
            <property name="checks" value="InnerAssignment"/>
            <property name="query" value="//SWITCH_RULE/EXPR/*"/>
        </module>
        <module name="MissingOverride"/>
        <module name="NoFinalizer"/>
        <module name="SimplifyBooleanExpression"/>
        <module name="SimplifyBooleanReturn"/>
        <module name="StringLiteralEquality"/>

        <!-- Javadoc -->
        <module name="InvalidJavadocPosition"/>
        <module name="MissingJavadocMethod">
            <property name="id" value="ApiJavadoc"/>
            <property name="tokens" value="METHOD_DEF, CTOR_DEF"/>
        </module>
        <module name="MissingJavadocType">
            <property name="id" value="ApiJavadoc"/>
        </module>
    </module>

    <!-- Only the exported packages require Javadoc. -->
    <module name="SuppressionSingleFilter">
        <property name="id" value="ApiJavadoc"/>
        <property name="files" value="^(?!.*/src/main/java/io/github/lockd/(?!internal/))"/>
    </module>
</module>
